using System.Reflection;
using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;
using TorchSharp.Modules;
using TorchSharp.Utils;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Chooses the source for a TorchSharp <c>DataLoader</c>, by its sampler.</summary>
internal static class LoaderSource
{
    public static IBatchSource<TBatch> Of<TSample, TBatch>(DataLoader<TSample, TBatch> loader)
    {
        // A loader's own samplers shuffle or count. Any other is a stream of indices, which must be the same on all workers.
        Type type = loader.sampler.GetType(), shuffler = typeof(FisherYatesShuffler);
        object? size = type == shuffler ? type.GetField("size", BindingFlags.Instance | BindingFlags.NonPublic)?.GetValue(loader.sampler)
            : type.Assembly == shuffler.Assembly && !type.IsPublic ? loader.dataset.Count
            : null;
        return size is long samples ? new LoaderSource<TSample, TBatch>(loader, samples)
            : new StreamSource<long, TBatch>([loader.sampler], loader.batch_size, indices => Load(loader, indices));
    }

    /// <summary>Returns a loader like the program's, which has one batch.</summary>
    public static DataLoader<TSample, TBatch> Load<TSample, TBatch>(DataLoader<TSample, TBatch> loader, IReadOnlyList<long> indices) => new(
        loader.dataset, indices.Count, loader.collate_fn, indices, loader.Device, loader.num_workers, drop_last: false, loader.DisposeBatch,
        disposeDataset: false);
}

/// <summary>Loads the samples that the engine draws from an indexed data set.</summary>
/// <param name="loader">The program's loader.</param>
/// <param name="samples">The number of leading samples of the data set that its sampler draws from.</param>
internal sealed class LoaderSource<TSample, TBatch>(DataLoader<TSample, TBatch> loader, long samples) : IBatchSource<TBatch>
{
    private readonly bool _shuffles = loader.sampler is FisherYatesShuffler;
    private bool _isDivided;

    public PlanRequest RequestFor(int? epochs, long? steps, DpwaTrainingOptions options)
    {
        _isDivided = options.DivideData;
        return PlanRequest.Of(
            _isDivided ? DataKind.Divided : DataKind.Own, samples, loader.batch_size * options.Accumulation, epochs, steps, options.Seed);
    }

    public void Describe(DpwaConnection connection)
    {
        if (!_isDivided || connection.WorldSize == 1)
            return;
        StableHash content = SampleHashes.OfTwoReads(() => Enumerable.Range(0, IBatchSource.Probed).Select(Read), mustVary: false);
        connection.Worker.DescribeData(own => own with { Order = _shuffles ? 1u : 2u, Content = content });
    }

    public IEnumerable<TBatch> Next(DpwaConnection connection)
    {
        long[] indices = EpochOrder.IndicesOf<long>(connection.Worker.Loop.Draw(loader.batch_size), samples, _shuffles);
        connection.Worker.Loop.Consume();

        // Only a worker without peers gets a short batch, at the end of an epoch. Dropping it would leave its samples unread.
        IEnumerable<long> filling = Enumerable.Range(0, loader.drop_last ? loader.batch_size - indices.Length : 0)
            .Select(position => Permutation.IndexAt(position, samples, seed: indices[0]));
        return LoaderSource.Load(loader, [.. indices, .. filling]);
    }

    public void Dispose()
    {
    }

    private Dictionary<string, uint> Read(int position)
    {
        using IDisposable scope = NewDisposeScope();
        return SampleHashes.FieldsOf(loader.dataset.GetTensor(Permutation.IndexAt(position, samples, seed: 0)));
    }
}
