using Dpwa.TorchSharp.Loading;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp;

/// <summary>A <see cref="DpwaTraining"/> with its loader.</summary>
/// <typeparam name="TBatch">The type of a batch.</typeparam>
public sealed class DpwaTraining<TBatch> : DpwaTraining
{
    internal DpwaTraining(
        IReadOnlyList<nn.Module> nets, IReadOnlyList<OptimizerHelper> optimizers, IBatchSource<TBatch> data, int? epochs, long? steps,
        DpwaTrainingOptions options, CancellationToken ct)
        : base(nets, optimizers, data, epochs, steps, options, ct)
    {
    }

    /// <summary>
    /// This worker's batches of the current epoch. Iterate over it once for each of the <see cref="DpwaTraining.Epochs"/>.
    /// </summary>
    /// <remarks>
    /// An epoch ends when the workers together have read the data, so a fast worker gets more batches than a slow one. After the final
    /// merge, there are no batches.
    /// </remarks>
    public IEnumerable<TBatch> Loader => Iterations().SelectMany(Load);

    private IEnumerable<TBatch> Load(NextBatch next) =>
        next == NextBatch.HeldBack ? [((ListSource<TBatch>)Data).Last] : ((IBatchSource<TBatch>)Data).Next(Worker);
}
