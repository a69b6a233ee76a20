using Dpwa.Run.Progress;

namespace Dpwa.Run.Policies;

/// <summary>The properties of a model that determine whether it is stale.</summary>
/// <param name="Version">Its version.</param>
/// <param name="Ledger">The work that it contains.</param>
/// <param name="Grace">The extra lag, in steps, that is allowed because the model was just copied and aged during the transfer.</param>
internal readonly record struct ModelHistory(ModelVersion Version, Ledger Ledger, double Grace = 0);

/// <summary>The properties of a cluster that determine how much lag is normal.</summary>
/// <param name="Workers">The number of live workers.</param>
/// <param name="Step">The duration of this worker's steps; zero if it is not known.</param>
internal readonly record struct ClusterPace(int Workers, TimeSpan Step);

/// <summary>
/// Decides whether a model is stale. A worker with a stale model copies its peer's instead of averaging, and is excluded
/// from the final mean, so that suspended and late workers never set a trained model back. Work is discarded only in favor
/// of more work.
/// </summary>
internal static class Staleness
{
    /// <summary>The number of steps by which workers may differ at the start of training.</summary>
    public const double FewSteps = 10;

    /// <summary>The lag in steps per worker that is always allowed, and the extra lag for each local step between exchanges.</summary>
    private const double Slack = 32, SlackPerLocalStep = 4;

    /// <summary>
    /// The number of steps by which a peer must be ahead of a checkpoint, so that its model is worth a copy before the first
    /// step. Without this limit, workers that resume together would all wait for copies.
    /// </summary>
    private const double ManySteps = 100;

    /// <summary>A pause that any process can have on a busy machine. With very short steps, it replaces the slack.</summary>
    private static readonly TimeSpan Jitter = TimeSpan.FromMilliseconds(500);

    /// <summary>Returns the action for this worker in a swap or a pull.</summary>
    /// <param name="own">This worker's model.</param>
    /// <param name="peer">The peer's model.</param>
    /// <param name="pace">The pace of the cluster.</param>
    /// <param name="options">The options.</param>
    /// <param name="allowsLag">true to average models that have met, however far one lags behind.</param>
    public static ExchangeAction Decide(
        in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options, bool allowsLag = false)
    {
        bool haveMet = (own.Version.Lineage != 0 && own.Version.Lineage == peer.Version.Lineage)
            || IsCopyOfAncestor(own, peer.Ledger) || IsCopyOfAncestor(peer, own.Ledger);

        // After a short outage, some workers hear of all the others' work first. Those that follow have trained just as long, and
        // may hold the only share of an update, because two swaps at once give both halves of it away.
        allowsLag |= Math.Abs(own.Version.Clock - peer.Version.Clock) < FewSteps;
        return options.Bootstrap == BootstrapSource.None ? ExchangeAction.Average
            : !haveMet ? DecideForUnrelated(own, peer, options)
            : allowsLag ? ExchangeAction.Average
            : DecideByLag(own, peer, pace, options);
    }

    /// <summary>Returns the action in the final merge. Workers that have all trained in isolation are averaged.</summary>
    public static ExchangeAction DecideInMerge(in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options)
    {
        bool areAlike = (own.Version.Lineage == 0) == (peer.Version.Lineage == 0) && !NeedSameStart(own.Version, peer.Version, options);
        return options.Bootstrap == BootstrapSource.None ? ExchangeAction.Average
            : !areAlike ? Decide(own, peer, pace, options)
            : DecideByLag(own, peer, pace, options) is var action and not ExchangeAction.Average ? action
            : IsLeftOut(own, peer) ? ExchangeAction.Adopt
            : IsLeftOut(peer, own) ? ExchangeAction.KeepOwn
            : ExchangeAction.Average;

        // Except with sparse gossip, the ledger of a worker that has missed messages looks up to date, because others have brought it.
        static bool IsLeftOut(in ModelHistory model, in ModelHistory other) =>
            model.Version.IsIncomplete && !other.Version.IsIncomplete && (other.Ledger.IsFull || !model.Ledger.IsFull);
    }

    /// <summary>
    /// Returns the action for a worker that has received a one-way message. Each side decides alone, from a delayed view of the other.
    /// </summary>
    /// <remarks>
    /// Models from different initial weights cannot be combined. The usual order of the workers decides between them, unless the other
    /// one has much more work. The two limits overlap, so that a delay cannot make both workers keep their models.
    /// </remarks>
    public static ExchangeAction DecideOneWay(
        in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options, int ignoredPackets = 0)
    {
        if (options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;
        if (!own.Version.InitialWeights.DifferFrom(peer.Version.InitialWeights))
        {
            return own.Version.Loads == peer.Version.Loads && Reunion.HaveDiverged(own.Ledger, peer.Ledger, pace, options)
                ? Reunion.DecideOneWay(own.Ledger, peer.Ledger, ignoredPackets)
                : DecideByLag(own, peer, pace, options);
        }

        bool adopts = Precedes(own.Version, peer.Version)
            ? peer.Ledger.Work > 1.5 * own.Ledger.Work + FewSteps
            : own.Ledger.Work <= 2 * peer.Ledger.Work + FewSteps;
        return adopts ? ExchangeAction.Adopt : ExchangeAction.KeepOwn;
    }

    /// <summary>Returns the number of steps of all workers by which a model may lag without being stale.</summary>
    public static double SlackOf(ClusterPace pace, DpwaOptions options) => CountedOf(pace.Workers) * SlackPerWorker(pace, options);

    public static double SlackPerWorker(ClusterPace pace, DpwaOptions options)
    {
        double stepsPerExchange = options.ExchangeEvery / Math.Max(options.FetchProbability, 0.01);
        double steps = Math.Max(Slack, pace.Step > TimeSpan.Zero ? Jitter / pace.Step : 0);
        return steps + SlackPerLocalStep * (stepsPerExchange - 1);
    }

    /// <summary>Returns true if a worker should copy a peer's model before its first step; otherwise, false.</summary>
    public static bool IsWorthCopy(double ownClock, double ownWork, double peerClock, double peerWork) =>
        peerClock - ownClock >= Math.Clamp(ownClock, FewSteps, ManySteps) && peerWork > ownWork;

    /// <summary>Returns true if two models must not be averaged, because all workers should have started from the same weights.</summary>
    public static bool NeedSameStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        options.Bootstrap == BootstrapSource.First && own.InitialWeights.DifferFrom(peer.InitialWeights);

    /// <summary>
    /// Recognizes a fresh copy by its work, most of which the other model contains. Its lineage may have changed during the
    /// transfer.
    /// </summary>
    private static bool IsCopyOfAncestor(in ModelHistory model, Ledger other) =>
        model.Grace > 0 && 2 * model.Ledger.WorkUnknownTo(other) < model.Ledger.Work;

    private static ExchangeAction DecideByLag(in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options) =>
        IsStale(own, peer.Ledger, pace, options) ? ExchangeAction.Adopt
        : IsStale(peer, own.Ledger, pace, options) ? ExchangeAction.KeepOwn
        : ExchangeAction.Average;

    /// <summary>
    /// Returns true if <c>lag &gt; slack + 2N × the work that only this model contains</c>. A model has weight 1/N in the
    /// mean, so it is stale if its unique work is less than half of that share of the lag. Stragglers and briefly
    /// partitioned groups pass this test.
    /// </summary>
    private static bool IsStale(in ModelHistory model, Ledger other, ClusterPace pace, DpwaOptions options)
    {
        // Steps that the worker has heard of but missed are no lag, or a slow receiver would copy again and again.
        double lag = Math.Min(other.KnownSteps - model.Ledger.KnownSteps, other.Work - model.Ledger.Work) - SlackOf(pace, options);
        if (lag <= 0 || model.Ledger.IsFull)
            return false;

        // Near the end of the plan, too few steps remain to make up for an old copy, so the grace is limited.
        double remaining = other.Coverage > 0 ? other.Work * (1 / other.Coverage - 1) : double.PositiveInfinity;
        return lag - Math.Min(model.Grace, remaining) > 2.0 * CountedOf(pace.Workers) * model.Ledger.WorkUnknownTo(other);
    }

    /// <summary>Models that have trained apart from the start do not average well, so the one with more work wins.</summary>
    private static ExchangeAction DecideForUnrelated(in ModelHistory own, in ModelHistory peer, DpwaOptions options)
    {
        // Not every step publishes, so the clocks may be outdated.
        if (Math.Abs(peer.Version.Clock - own.Version.Clock) < FewSteps + 2 * (options.ExchangeEvery - 1))
            return DecideAtStart(own.Version, peer.Version, options);
        int order = (own.Ledger.IsFull, own.Ledger.Work).CompareTo((peer.Ledger.IsFull, peer.Ledger.Work));
        return order < 0 ? ExchangeAction.Adopt : order > 0 ? ExchangeAction.KeepOwn : ExchangeAction.Average;
    }

    /// <summary>
    /// Picks the initial weights. Those of the first worker win, and until they arrive, any order that all workers agree on
    /// will do.
    /// </summary>
    private static ExchangeAction DecideAtStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        !NeedSameStart(own, peer, options) ? ExchangeAction.Average : Precedes(own, peer) ? ExchangeAction.KeepOwn : ExchangeAction.Adopt;

    private static bool Precedes(in ModelVersion own, in ModelVersion peer) =>
        (own.IsFromFirst, own.InitialWeights.AtFirstStep).CompareTo((peer.IsFromFirst, peer.InitialWeights.AtFirstStep)) > 0;

    /// <summary>Workers that share a step counter count as one.</summary>
    private static int CountedOf(int workers) => Math.Clamp(workers, 2, Ledger.Counters);
}
