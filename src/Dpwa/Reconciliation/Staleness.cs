using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>The properties of a model that determine whether it is stale.</summary>
/// <param name="Version">Its version.</param>
/// <param name="Ledger">The work that it contains.</param>
/// <param name="Grace">The extra lag, in steps, that is allowed because the model was just copied and aged during the transfer.</param>
internal readonly record struct ModelHistory(ModelVersion Version, Ledger Ledger, double Grace = 0);

/// <summary>The properties of a cluster that determine how much lag is normal.</summary>
/// <param name="Workers">The number of live workers.</param>
/// <param name="Step">The duration of this worker's steps; zero if it is not known.</param>
/// <param name="Swap">The duration of a swap on this worker's link; zero if it is not known.</param>
internal readonly record struct ClusterPace(int Workers, TimeSpan Step, TimeSpan Swap = default);

/// <summary>
/// Decides whether a model is stale. A worker with a stale model copies its peer's instead of averaging, and is excluded
/// from the final mean, so that suspended and late workers never set a trained model back. Work is discarded only in favor
/// of more work.
/// </summary>
/// <remarks>
/// The methods that decide return this worker's action: <see cref="ExchangeAction.Adopt"/> if its own model is stale,
/// <see cref="ExchangeAction.KeepOwn"/> if the peer's is, and otherwise <see cref="ExchangeAction.Average"/>. A model's
/// <i>work</i> is the number of steps of all workers that it contains, and the <i>slack</i> is the lag that is normal.
/// </remarks>
internal static class Staleness
{
    /// <summary>The number of steps by which workers may differ at the start of training.</summary>
    public const double FewSteps = 10;

    /// <summary>The lag in steps per worker that is always allowed.</summary>
    private const double Slack = 32;

    /// <summary>The extra lag that is allowed for each local step between two exchanges.</summary>
    private const double SlackPerLocalStep = 4;

    /// <summary>
    /// The number of steps by which a peer must be ahead of a checkpoint, so that its model is worth a copy before the first
    /// step. Without this limit, workers that resume together would all wait for copies.
    /// </summary>
    private const double ManySteps = 100;

    /// <summary>The lower limit of the fetch probability in the slack, which keeps the slack finite.</summary>
    private const double MinFetchProbability = 0.01;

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
        if (options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;
        if (!HaveMet(own, peer))
            return DecideForUnrelated(own, peer, pace, options);

        // After a short outage, some workers receive the others' work first, so the rest seem to lag although they have trained
        // just as long. Their models must not be discarded: one may hold the only share of an update, because a worker that
        // takes part in two swaps at once gives both halves away.
        bool haveTrainedEquallyLong = Math.Abs(own.Version.Clock - peer.Version.Clock) < FewSteps;
        if (allowsLag || haveTrainedEquallyLong)
            return ExchangeAction.Average;
        return DecideByLag(own, peer, pace, options);
    }

    /// <summary>Returns the action in the final merge. Workers that have all trained in isolation are averaged.</summary>
    public static ExchangeAction DecideInMerge(in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options)
    {
        if (options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;

        bool hasOnlyOneTrainedAlone = (own.Version.Lineage == 0) != (peer.Version.Lineage == 0);
        if (hasOnlyOneTrainedAlone || NeedSameStart(own.Version, peer.Version, options))
            return Decide(own, peer, pace, options);

        ExchangeAction byLag = DecideByLag(own, peer, pace, options);
        if (byLag != ExchangeAction.Average)
            return byLag;
        if (IsLeftOutAsIncomplete(own, peer))
            return ExchangeAction.Adopt;
        if (IsLeftOutAsIncomplete(peer, own))
            return ExchangeAction.KeepOwn;
        return ExchangeAction.Average;
    }

    /// <summary>
    /// Returns the action for a worker that has received a one-way message. Each side decides alone, from a delayed view of the other.
    /// </summary>
    public static ExchangeAction DecideOneWay(
        in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options, int ignoredPackets = 0)
    {
        if (options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;
        if (own.Version.InitialWeights.DifferFrom(peer.Version.InitialWeights))
            return DecideOneWayBetweenStarts(own, peer);
        if (own.Version.Loads == peer.Version.Loads && Reunion.HaveDiverged(own.Ledger, peer.Ledger, pace, options))
            return Reunion.DecideOneWay(own.Ledger, peer.Ledger, ignoredPackets);
        return DecideByLag(own, peer, pace, options);
    }

    /// <summary>Returns the number of steps of all workers by which a model may lag without being stale.</summary>
    public static double SlackOf(ClusterPace pace, DpwaOptions options) => CountedWorkers(pace.Workers) * SlackPerWorker(pace, options);

    /// <summary>Returns each worker's share of the slack. It is larger if steps are very short, or exchanges are rare.</summary>
    public static double SlackPerWorker(ClusterPace pace, DpwaOptions options)
    {
        double stepsPerExchange = options.ExchangeEvery / Math.Max(options.FetchProbability, MinFetchProbability);
        double steps = Math.Max(Slack, pace.Step > TimeSpan.Zero ? Jitter / pace.Step : 0);
        return steps + SlackPerLocalStep * (stepsPerExchange - 1);
    }

    /// <summary>Returns true if a worker should copy a peer's model before its first step; otherwise, false.</summary>
    public static bool IsWorthCopy(double ownClock, double ownWork, double peerClock, double peerWork) =>
        peerClock - ownClock >= Math.Clamp(ownClock, FewSteps, ManySteps) && peerWork > ownWork;

    /// <summary>Returns true if two models must not be averaged, because all workers should have started from the same weights.</summary>
    public static bool NeedSameStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options) =>
        options.Bootstrap == BootstrapSource.First && own.InitialWeights.DifferFrom(peer.InitialWeights);

    /// <summary>Returns true if two models have a common history, through an exchange or a copy.</summary>
    private static bool HaveMet(in ModelHistory own, in ModelHistory peer)
    {
        if (own.Version.Lineage != 0 && own.Version.Lineage == peer.Version.Lineage)
            return true;
        return IsCopyOfAncestor(own, peer.Ledger) || IsCopyOfAncestor(peer, own.Ledger);
    }

    /// <summary>
    /// Recognizes a fresh copy by its work, most of which the other model contains. Its lineage may have changed during the
    /// transfer.
    /// </summary>
    private static bool IsCopyOfAncestor(in ModelHistory model, Ledger other) =>
        model.Grace > 0 && 2 * model.Ledger.StepsUnknownTo(other) < model.Ledger.ContainedSteps;

    /// <summary>Returns true if only this model has missed many messages, unless it is also the only one with a full ledger.</summary>
    /// <remarks>Except with sparse gossip, such a model shows no lag, because later messages bring its ledger up to date.</remarks>
    private static bool IsLeftOutAsIncomplete(in ModelHistory model, in ModelHistory other)
    {
        if (!model.Version.IsIncomplete || other.Version.IsIncomplete)
            return false;
        return other.Ledger.IsFull || !model.Ledger.IsFull;
    }

    /// <summary>Decides between models from different initial weights, which a one-way method cannot combine.</summary>
    /// <remarks>
    /// The model that precedes the other wins, unless the other has much more work. Each worker sees its peer with a delay, so
    /// the two limits overlap. Otherwise, both workers could keep their models.
    /// </remarks>
    private static ExchangeAction DecideOneWayBetweenStarts(in ModelHistory own, in ModelHistory peer)
    {
        bool adopts = Precedes(own.Version, peer.Version)
            ? peer.Ledger.ContainedSteps > 1.5 * own.Ledger.ContainedSteps + FewSteps
            : own.Ledger.ContainedSteps <= 2 * peer.Ledger.ContainedSteps + FewSteps;
        return adopts ? ExchangeAction.Adopt : ExchangeAction.KeepOwn;
    }

    private static ExchangeAction DecideByLag(in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options)
    {
        if (IsStale(own, peer.Ledger, pace, options))
            return ExchangeAction.Adopt;
        if (IsStale(peer, own.Ledger, pace, options))
            return ExchangeAction.KeepOwn;
        return ExchangeAction.Average;
    }

    /// <summary>
    /// Returns true if <c>lag &gt; slack + 2N × the work that only this model contains</c>. A model has weight 1/N in the
    /// mean, so it is stale if its unique work is less than half of that share of the lag. Stragglers and briefly
    /// partitioned groups pass this test.
    /// </summary>
    private static bool IsStale(in ModelHistory model, Ledger other, ClusterPace pace, DpwaOptions options)
    {
        // Steps that the worker has heard of but missed are no lag, or a slow receiver would copy again and again.
        double lag = Math.Min(other.KnownSteps - model.Ledger.KnownSteps, other.ContainedSteps - model.Ledger.ContainedSteps)
            - SlackOf(pace, options);
        if (lag <= 0 || model.Ledger.IsFull)
            return false;

        // Near the end of the plan, too few steps remain to make up for an old copy, so the grace is limited.
        double remaining = other.Coverage > 0 ? other.ContainedSteps * (1 / other.Coverage - 1) : double.PositiveInfinity;
        double grace = Math.Min(model.Grace, remaining);
        long uniqueWork = model.Ledger.StepsUnknownTo(other);
        return lag - grace > 2.0 * CountedWorkers(pace.Workers) * uniqueWork;
    }

    /// <summary>Models that have trained apart from the start do not average well, so the one with more work wins.</summary>
    private static ExchangeAction DecideForUnrelated(in ModelHistory own, in ModelHistory peer, ClusterPace pace, DpwaOptions options)
    {
        // The clocks may be outdated, because not every step publishes, and an offer may have waited behind another swap.
        double stepsPerSwap = pace.Step > TimeSpan.Zero ? Math.Floor(pace.Swap / pace.Step) : 0;
        if (Math.Abs(peer.Version.Clock - own.Version.Clock) < FewSteps + 2 * (options.ExchangeEvery - 1) + stepsPerSwap)
            return DecideAtStart(own.Version, peer.Version, options);
        int order = (own.Ledger.IsFull, own.Ledger.ContainedSteps).CompareTo((peer.Ledger.IsFull, peer.Ledger.ContainedSteps));
        return order switch
        {
            < 0 => ExchangeAction.Adopt,
            > 0 => ExchangeAction.KeepOwn,
            0 => ExchangeAction.Average,
        };
    }

    /// <summary>
    /// Picks the initial weights. Those of the first worker win, and until they arrive, any order that all workers agree on
    /// will do.
    /// </summary>
    private static ExchangeAction DecideAtStart(in ModelVersion own, in ModelVersion peer, DpwaOptions options)
    {
        if (!NeedSameStart(own, peer, options))
            return ExchangeAction.Average;
        return Precedes(own, peer) ? ExchangeAction.KeepOwn : ExchangeAction.Adopt;
    }

    /// <summary>Orders initial weights alike on all workers: those of the first worker win, or else the larger hash.</summary>
    private static bool Precedes(in ModelVersion own, in ModelVersion peer) =>
        (own.IsFromFirst, own.InitialWeights.AtFirstStep).CompareTo((peer.IsFromFirst, peer.InitialWeights.AtFirstStep)) > 0;

    /// <summary>Workers that share a step counter count as one.</summary>
    private static int CountedWorkers(int workers) => Math.Clamp(workers, 2, Ledger.Counters);
}
