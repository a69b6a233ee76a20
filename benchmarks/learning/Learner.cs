using Dpwa.Simulation;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A worker that trains a model on its own part of the data. The batches depend only on the seed of this division.</summary>
internal sealed class Learner(Model model, Samples data, Func<int, int[]> samplesOfEpoch)
{
    private const int BatchSize = 32;

    private readonly IEnumerator<int> _order = Enumerable.Range(0, int.MaxValue).SelectMany(samplesOfEpoch).GetEnumerator();

    public Model Model => model;

    public double LearningRate { get; set; }

    public VirtualTrainer Trainer => new(model.Parameters, Step);

    private double Step()
    {
        using DisposeScope scope = NewDisposeScope();
        long[] batch = new long[BatchSize];
        for (int i = 0; i < batch.Length && _order.MoveNext(); i++)
            batch[i] = _order.Current;
        return model.Train(data[tensor(batch)], LearningRate);
    }
}
