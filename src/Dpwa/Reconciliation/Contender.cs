using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>What the <see cref="Reconciler"/> knows about one of two models.</summary>
/// <param name="Version">The weights that it has started from.</param>
/// <param name="Ledger">The steps that it contains.</param>
internal readonly record struct Contender(ModelVersion Version, Ledger Ledger)
{
    public ProgressKey Progress => ProgressKey.Of(Ledger);

    /// <summary>If the model has just been copied, the steps that its source has gained during the transfer; otherwise, 0.</summary>
    public double Grace { get; init; }

    /// <summary>The steps in the last copy for which its worker has given up a trained model; 0 if it never has.</summary>
    public long StepsOfLastCopy { get; init; }

    /// <summary>Whether its lost packets do the final merge no harm, because that takes only its unsent updates, or they are old.</summary>
    public bool HasHarmlessGaps { get; init; }
}
