using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Progress;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Reads the items that the engine draws from a stream.</summary>
/// <remarks>
/// A stream cannot be indexed, so the engine assigns positions in a shard, and a <c>StreamShare</c> reads the items there.
/// The end of a shard is reported to the engine when a read runs into it. If the workers do not divide the data, each
/// simply repeats its own stream. <see cref="DpwaTraining"/> calls this class on the training thread.
/// </remarks>
/// <param name="shards">The parts of the stream.</param>
/// <param name="batchSize">The number of items in a batch.</param>
/// <param name="load">Returns a sequence whose one element is the batch of some items.</param>
internal sealed class StreamSource<TItem, TBatch>(
    IReadOnlyList<IEnumerable<TItem>> shards, int batchSize, Func<IReadOnlyList<TItem>, IEnumerable<TBatch>> load) : IBatchSource<TBatch>
{
    /// <summary>The reader of a stream that the workers divide; null until <see cref="PrepareData"/> creates it.</summary>
    private StreamShare<TItem>? _share;

    /// <summary>The batches of a stream that only this worker has; null if the workers divide it.</summary>
    private IEnumerator<TItem[]>? _ownBatches;

    public PlanRequest PreparePlan(int? epochs, long? steps, DpwaTrainingOptions options)
    {
        bool hasKnownLength = shards.All(shard => shard.TryGetNonEnumeratedCount(out _));
        long samples = hasKnownLength ? shards.Sum(shard => (long)shard.Count()) : 0;
        var request =
            PlanRequest.Of(DataKind.Stream, samples, batchSize * options.Accumulation, epochs, steps, options.Seed);
        if (options.DivideData)
            return request with { Shards = shards.Count };
        if (epochs is not null)
            throw new ArgumentException("If each worker has its own stream or sampler, the length must be given in steps.", nameof(epochs));
        _ownBatches = RepeatForever().Chunk(batchSize).GetEnumerator();
        return request with { Data = DataKind.Counted, Samples = 0 };
    }

    public void PrepareData(Worker worker)
    {
        if (_ownBatches is not null)
            return;
        Probe first = ReadFirstItems(), second = ReadFirstItems();
        worker.Program.SetSamples(SampleFields.Repeatable(first.Elements, second.Elements));
        StableHash content = SampleHashes.OfStable(first.Hashes, second.Hashes, mustVary: true);
        worker.Program.Data = worker.Program.Data with { Content = content };
        _share = new StreamShare<TItem>(Open, differs: () => worker.Program.Data = worker.Program.Data with { Content = default });
    }

    public IEnumerable<TBatch> Next(Worker worker)
    {
        while (true)
        {
            IReadOnlyList<TItem>? items = TryRead(worker.Batches.DrawInOrder(batchSize), out long length);
            if (items is not null)
            {
                worker.Batches.Consume();
                return load(items);
            }

            // The batch lies beyond the end of its shard. The next draw takes that length into account.
            worker.Batches.ShardEnded(length);
        }
    }

    public void Dispose()
    {
        _share?.Dispose();
        _ownBatches?.Dispose();
    }

    /// <inheritdoc cref="StreamShare{T}.TryRead"/>
    private IReadOnlyList<TItem>? TryRead(DrawnBatch batch, out long length)
    {
        if (_ownBatches is null)
            return _share!.TryRead(batch, out length);
        length = 0;
        return _ownBatches.MoveNext() ? _ownBatches.Current : [];
    }

    private Probe ReadFirstItems()
    {
        // A stream may reuse an item's memory for the next one, so each is read at once.
        var items = Open(shard: 0, count: 1).Take(IBatchSource.Probed)
            .Select(item => (Hashes: SampleHashes.FieldsOf(item), Elements: SampleFields.Of(item))).ToList();
        return new Probe([.. items.Select(item => item.Hashes)], [.. items.Select(item => item.Elements)]);
    }

    /// <summary>Deals the shards out to a number of groups, and returns the items of one. A single group is the whole stream.</summary>
    private IEnumerable<TItem> Open(int shard, int count) => shards.Where((_, index) => index % count == shard).SelectMany(items => items);

    /// <summary>Repeats the stream without end.</summary>
    private IEnumerable<TItem> RepeatForever()
    {
        while (true)
        {
            bool hasItems = false;
            foreach (TItem item in Open(shard: 0, count: 1))
            {
                hasItems = true;
                yield return item;
            }

            if (!hasItems)
                throw new InvalidOperationException("The stream has no items in this pass. It must be possible to enumerate it again.");
        }
    }

    /// <summary>The fields of the first items in one read.</summary>
    private sealed record Probe(Dictionary<string, uint>[] Hashes, Dictionary<string, SampleFields.Elements>[] Elements);
}
