using Dpwa.Hosting;
using Dpwa.Progress;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Yields the ready-made batches that the engine draws from a list.</summary>
internal sealed class ListSource<TBatch>(IReadOnlyList<TBatch> batches)
    : IndexedSource(batches.Count, 1, shuffles: false), IBatchSource<TBatch>
{
    public TBatch Last => batches[^1];

    public override PlanRequest PreparePlan(int? epochs, long? steps, DpwaTrainingOptions options) =>
        base.PreparePlan(epochs, steps, options) with { BatchedItems = batches.Count };

    public IEnumerable<TBatch> Next(Worker worker)
    {
        // The last batch may be short, and programs rely on no other following it, so it waits for the end of the worker's pass.
        while (true)
        {
            long index = Draw(worker)[0];
            bool isLastOfSeveral = index == batches.Count - 1 && index > 0;
            if (!isLastOfSeveral || worker.View.WorldSize <= 1)
                return [batches[(int)index]];
            worker.Batches.Skip(1, isHeld: true);
        }
    }

    protected override object? ItemAt(long index) => batches[(int)index];
}
