using System.Reflection;
using Dpwa.Hosting;
using TorchSharp.Modules;
using TorchSharp.Utils;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Chooses the source for a TorchSharp <c>DataLoader</c>, by its sampler.</summary>
internal static class LoaderSource
{
    public static IBatchSource<TBatch> Of<TSample, TBatch>(DataLoader<TSample, TBatch> loader)
    {
        if (SamplesOfBuiltInSampler(loader) is { } samples)
            return new LoaderSource<TSample, TBatch>(loader, samples);

        // A custom sampler is treated as a stream of indices, which must be the same on all workers.
        return new StreamSource<long, TBatch>([loader.sampler], loader.batch_size, indices => Load(loader, indices));
    }

    /// <summary>Returns a loader like the program's, which has one batch.</summary>
    public static DataLoader<TSample, TBatch> Load<TSample, TBatch>(DataLoader<TSample, TBatch> loader, IReadOnlyList<long> indices) => new(
        loader.dataset, indices.Count, loader.collate_fn, indices, loader.Device, loader.num_workers, drop_last: false, loader.DisposeBatch,
        disposeDataset: false);

    /// <summary>Returns the number of samples that TorchSharp's own sampler shuffles or counts; null for a custom one.</summary>
    private static long? SamplesOfBuiltInSampler<TSample, TBatch>(DataLoader<TSample, TBatch> loader)
    {
        Type type = loader.sampler.GetType();
        if (type == typeof(FisherYatesShuffler))
            return type.GetField("size", BindingFlags.Instance | BindingFlags.NonPublic)?.GetValue(loader.sampler) as long?;
        bool isSequential = type.Assembly == typeof(FisherYatesShuffler).Assembly && !type.IsPublic;
        return isSequential ? loader.dataset.Count : null;
    }
}

/// <summary>Loads the samples that the engine draws from an indexed data set.</summary>
/// <param name="loader">The program's loader.</param>
/// <param name="samples">The number of leading samples of the data set that its sampler draws from.</param>
internal sealed class LoaderSource<TSample, TBatch>(DataLoader<TSample, TBatch> loader, long samples)
    : IndexedSource(samples, loader.batch_size, loader.sampler is FisherYatesShuffler), IBatchSource<TBatch>
{
    public IEnumerable<TBatch> Next(Worker worker)
    {
        long[] indices = Draw(worker);

        // Only a worker without peers gets a short batch, at the end of an epoch. Dropping it would leave its samples unread.
        IEnumerable<long> filling = Enumerable.Range(0, loader.drop_last ? loader.batch_size - indices.Length : 0)
            .Select(position => Shuffled(position, seed: indices[0]));
        return LoaderSource.Load(loader, [.. indices, .. filling]);
    }

    protected override object? ItemAt(long index) => loader.dataset.GetTensor(index);
}
