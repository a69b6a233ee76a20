using Dpwa.TorchSharp.Loading;
using TorchSharp.Modules;
using static TorchSharp.torch;
using Options = Dpwa.TorchSharp.DpwaTrainingOptions;

namespace Dpwa.TorchSharp;

// The ways to create a training: three kinds of data, each for one model or several.
public abstract partial class DpwaTraining
{
    /// <summary>Joins the run that the launcher describes, to train on a <c>DataLoader</c>. Without a launcher, it trains alone.</summary>
    /// <param name="net">The model, with its final shapes, element types and device.</param>
    /// <param name="optimizer">The model's optimizer.</param>
    /// <param name="loader">A loader over the whole data set, with this worker's batch size. Workers may use different batch sizes.</param>
    /// <param name="epochs">The passes over the data by all workers together. Pass either this or <paramref name="steps"/>.</param>
    /// <param name="steps">The average number of optimizer steps per worker.</param>
    /// <param name="options">The scheduler and further settings; null for the defaults.</param>
    /// <param name="cancellationToken">
    /// Makes this worker leave the run, for as long as the training lasts: its loops end, and <see cref="Finish"/> does not wait for
    /// workers that go on. Pass the host's token, or <see cref="StopSignal.Token"/>.
    /// </param>
    /// <exception cref="ArgumentException">
    /// The length of the run is missing or given twice, the scheduler's interval is unclear, or a tensor cannot be averaged.
    /// </exception>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid.</exception>
    /// <exception cref="DpwaBindException">The worker cannot listen on its address.</exception>
    /// <exception cref="DpwaJoinException">The run of the options' token is unreachable, is full or has ended.</exception>
    /// <exception cref="OperationCanceledException">The wait for a rank in that run was canceled.</exception>
    public static DpwaTraining<TBatch> Join<TSample, TBatch>(
        nn.Module net, OptimizerHelper optimizer, DataLoader<TSample, TBatch> loader, int? epochs = null, long? steps = null,
        Options? options = null, CancellationToken cancellationToken = default) =>
        Join([net], [optimizer], loader, epochs, steps, options, cancellationToken);

    /// <summary>Joins the run to train several models or with several optimizers, as for a GAN, on a <c>DataLoader</c>.</summary>
    /// <remarks>See the overload for one model, and <see cref="Step(OptimizerHelper)"/>.</remarks>
    public static DpwaTraining<TBatch> Join<TSample, TBatch>(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper> optimizers, DataLoader<TSample, TBatch> loader,
        int? epochs = null, long? steps = null, Options? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(loader);
        return new(nets, optimizers, LoaderSource.Of(loader), epochs, steps, options ?? new(), cancellationToken);
    }

    /// <summary>Joins the run that the launcher describes, to train on ready-made batches, which are not shuffled or disposed.</summary>
    /// <param name="batches">
    /// The batches of an epoch, the same on every worker: a list, or a reader that holds its batches, as those of the TorchSharp examples
    /// do. A sequence that creates or reorders them in each enumeration causes an <see cref="ArgumentException"/>. In a loop, no other
    /// batch follows the last one.
    /// </param>
    /// <inheritdoc
    /// cref="Join{TSample, TBatch}(nn.Module, OptimizerHelper, DataLoader{TSample, TBatch}, int?, long?, Options, CancellationToken)"
    /// path="/*[not(self::summary or @name='loader')]"/>
    public static DpwaTraining<TBatch> Join<TBatch>(
        nn.Module net, OptimizerHelper optimizer, IEnumerable<TBatch> batches, int? epochs = null, long? steps = null,
        Options? options = null, CancellationToken cancellationToken = default) =>
        Join([net], [optimizer], batches, epochs, steps, options, cancellationToken);

    /// <summary>Joins the run to train several models or with several optimizers, as for a GAN, on ready-made batches.</summary>
    /// <remarks>See the overload for one model, and <see cref="Step(OptimizerHelper)"/>.</remarks>
    public static DpwaTraining<TBatch> Join<TBatch>(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper> optimizers, IEnumerable<TBatch> batches,
        int? epochs = null, long? steps = null, Options? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(batches);
        var source = new ListSource<TBatch>(BatchSequence.ToList(batches));
        return new(nets, optimizers, source, epochs, steps, options ?? new(), cancellationToken);
    }

    /// <summary>Joins the run that the launcher describes, to train on a stream. Each batch is a list of its items.</summary>
    /// <remarks>
    /// Each enumeration of the stream is an epoch, and must yield the same items on every worker. With at least as many shards as
    /// workers, each worker reads only its own, until it has to help another one. Otherwise, every worker reads the whole stream, and
    /// keeps some dozen batches per worker in memory. Prefer items that are plain data, and create tensors from the batch.
    /// </remarks>
    /// <param name="shards">The parts of the stream, such as files, in the same order on every worker. There may be just one.</param>
    /// <param name="batchSize">This worker's batch size.</param>
    /// <inheritdoc
    /// cref="Join{TSample, TBatch}(nn.Module, OptimizerHelper, DataLoader{TSample, TBatch}, int?, long?, Options, CancellationToken)"
    /// path="/*[not(self::summary or @name='loader')]"/>
    public static DpwaTraining<IReadOnlyList<TItem>> JoinStream<TItem>(
        nn.Module net, OptimizerHelper optimizer, IReadOnlyList<IEnumerable<TItem>> shards, int batchSize, int? epochs = null,
        long? steps = null, Options? options = null, CancellationToken cancellationToken = default) =>
        JoinStream([net], [optimizer], shards, batchSize, epochs, steps, options, cancellationToken);

    /// <summary>Joins the run to train several models or with several optimizers, as for a GAN, on a stream.</summary>
    /// <remarks>See the overload for one model, and <see cref="Step(OptimizerHelper)"/>.</remarks>
    public static DpwaTraining<IReadOnlyList<TItem>> JoinStream<TItem>(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper> optimizers, IReadOnlyList<IEnumerable<TItem>> shards, int batchSize,
        int? epochs = null, long? steps = null, Options? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(shards);
        var source = new StreamSource<TItem, IReadOnlyList<TItem>>(shards, batchSize, items => [items]);
        return new(nets, optimizers, source, epochs, steps, options ?? new(), cancellationToken);
    }
}
