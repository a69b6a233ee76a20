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
        worker.Program.SetSamples([.. SampleFields.Repeatable(Read(), Read()), new DataField("order", IsNumeric: false, order)]);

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

    private Dictionary<string, SampleFields.Elements>[] Read() =>
    [
        .. Enumerable.Range(0, (int)Math.Min(count, Compared)).Select(position =>
        {
            using IDisposable scope = NewDisposeScope();
            return SampleFields.Of(ItemAt(Shuffled(position, seed: 0)));
        }),
    ];
}
