using Dpwa.TorchSharp;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A worker that trains its own model by a <see cref="Recipe"/>.</summary>
internal interface ILearner : IDisposable
{
    ModuleParameterSet Parameters { get; }

    /// <summary>The size of the weights that the workers share.</summary>
    long TrainedBytes { get; }

    /// <summary>Trains on a batch at a time of the schedule, in steps, and returns its loss.</summary>
    double Step(int time);

    /// <summary>Returns the loss on the validation data. Lower is better.</summary>
    double ValidationLoss();
}
