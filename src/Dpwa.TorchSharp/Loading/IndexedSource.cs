using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Progress;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Data whose items can be read in any order.</summary>
internal abstract class IndexedSource(long count, int batchSize, bool shuffles) : IBatchSource
{
    /// <summary>The number of samples that are compared. It finds a change in a tenth of them 97 times in 100.</summary>
    private const int Compared = 32;

    private bool _isDivided;

    public virtual PlanRequest PreparePlan(int? epochs, long? steps, DpwaTrainingOptions options)
    {
        _isDivided = options.DivideData;
        return PlanRequest.Of(
            _isDivided ? DataKind.Divided : DataKind.Own, count, batchSize * options.Accumulation, epochs, steps, options.Seed);
    }

    public void PrepareData(Worker worker)
    {
        if (!_isDivided || worker.View.WorldSize == 1)
            return;
        StableHash content = SampleHashes.OfTwoReads(() => Enumerable.Range(0, Compared).Select(Read), mustVary: false);
        worker.Program.Data = worker.Program.Data with { Order = shuffles ? 1u : 2u, Content = content };
    }

    public void Dispose()
    {
    }

    /// <summary>Returns the indices of a batch for the current step.</summary>
    protected long[] Draw(Worker worker)
    {
        long[] indices = worker.Batches.Draw(batchSize).IndicesIn<long>(count, shuffles);
        worker.Batches.Consume();
        return indices;
    }

    protected long Shuffled(int position, long seed) => Permutation.IndexAt(position, count, seed);

    protected abstract object? ItemAt(long index);

    private Dictionary<string, uint> Read(int position)
    {
        using IDisposable scope = NewDisposeScope();
        return SampleHashes.FieldsOf(ItemAt(Shuffled(position, seed: 0)));
    }
}
