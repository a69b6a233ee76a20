using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// Decides whether a worker takes over a peer's model instead of averaging with it, so that fresh weights never set a trained model back.
/// Work is discarded only for more work, counted over all workers that have contributed to a model.
/// </summary>
internal static class Takeover
{
    /// <summary>The number of steps by which workers may differ at the start of a training.</summary>
    public const double FewSteps = 10;

    /// <summary>
    /// The number of steps by which a peer must be ahead of a checkpoint, so that its model is worth a copy before the first
    /// step. Without this limit, workers that resume together would all wait for copies.
    /// </summary>
    private const double ManySteps = 100;

    /// <summary>Returns the action for this worker. Both workers of an exchange come to matching results.</summary>
    public static ExchangeAction Decide(in ModelVersion own, in ModelVersion peer, DpwaOptions options)
    {
        // Not every step publishes, so the clocks may be outdated.
        bool areLevel = Math.Abs(peer.Clock - own.Clock) < FewSteps + options.ExchangeEvery - 1;
        bool haveMet = !own.Lineage.IsNew && own.Lineage == peer.Lineage;
        return options.Bootstrap == BootstrapSource.None || haveMet ? ExchangeAction.Average
            : areLevel ? DecideAtStart(own, peer, options)
            : peer.Work > own.Work ? ExchangeAction.Adopt
            : peer.Work < own.Work ? ExchangeAction.Donate
            : ExchangeAction.Average;
    }

    /// <summary>
    /// Returns the action in the final merge. Workers that have all trained alone merge what each has learned. In a push-sum, a new lineage
    /// does not mean that a worker has trained alone.
    /// </summary>
    public static ExchangeAction DecideInMerge(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        (own.Lineage.IsNew == peer.Lineage.IsNew && !NeedSameStart(own, peer, options)) || options.Exchange == ExchangeKind.PushSum
            ? ExchangeAction.Average
            : Decide(own, peer, options);

    /// <summary>Returns true if a worker should copy a peer's model before its first step; otherwise, false.</summary>
    public static bool IsWorthCopy(in ModelVersion own, in ModelVersion peer) =>
        peer.Clock - own.Clock >= Math.Clamp(own.Clock, FewSteps, ManySteps) && peer.Work > own.Work;

    /// <summary>Returns true if two models must not be averaged, because all workers should have started from the same weights.</summary>
    public static bool NeedSameStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        options.Bootstrap == BootstrapSource.First && own.InitialWeights.DifferFrom(peer.InitialWeights);

    /// <summary>Until the weights of the first worker have arrived, any order will do on which all agree.</summary>
    private static ExchangeAction DecideAtStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        !NeedSameStart(own, peer, options) ? ExchangeAction.Average
        : (own.IsFromFirst, own.InitialWeights.AtFirstStep).CompareTo((peer.IsFromFirst, peer.InitialWeights.AtFirstStep)) > 0
            ? ExchangeAction.Donate
            : ExchangeAction.Adopt;
}
