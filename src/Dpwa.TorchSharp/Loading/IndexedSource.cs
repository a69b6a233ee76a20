using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Progress;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Data whose items can be read in any order.</summary>
internal abstract class IndexedSource(long count, int batchSize, bool shuffles) : IBatchSource
{
    /// <summary>The number of samples that are compared. It finds other labels in a tenth of them 97 times in 100.</summary>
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
        worker.Program.Data = worker.Program.Data with { Order = shuffles ? 1u : 2u };
        float[][] order = [.. Enumerable.Range(0, Compared).Select(position => new float[] { IndexAt(position) })];
        worker.Program.SetSamples([.. ReadFields(), new DataField("order", IsNumeric: false, order)]);

        long IndexAt(int position) => shuffles ? Shuffled(position, seed: 0) : position;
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

    /// <summary>
    /// Reads each sample with a seed of its own, because an augmented image may be all that shows another order of the classes. The second
    /// read goes backwards, which exposes what depends on earlier reads.
    /// </summary>
    private DataField[] ReadFields()
    {
        using Tensor state = random.get_rng_state();
        try
        {
            IEnumerable<int> positions = Enumerable.Range(0, (int)Math.Min(count, Compared));
            return [.. SampleFields.Repeatable([.. positions.Select(Read)], [.. positions.Reverse().Select(Read).Reverse()])];
        }
        finally
        {
            random.set_rng_state(state);
        }
    }

    private Dictionary<string, SampleFields.Elements> Read(int position)
    {
        using IDisposable scope = NewDisposeScope();
        random.manual_seed(position);
        return SampleFields.Of(ItemAt(Shuffled(position, seed: 0)));
    }
}
