using System.Net;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods.OneWay;

/// <summary>Decides for each packet whether to apply it, to ignore it, or to copy its sender's model. Any thread may call it.</summary>
/// <remarks>
/// A packet carries only recent updates, so it cannot repair a model that has missed many, as after an outage. The
/// <i>gap</i> is the work in the sender's ledger that this worker's model lacks, and the <i>slack</i> is the gap that still
/// counts as normal. <see cref="PacketReceiver"/> calls <see cref="Decide"/>, which starts from the verdict of
/// <see cref="Staleness"/>. With a shared anchor, it then weighs the gap against the steps that a download would cost.
/// </remarks>
internal sealed class CopyDecision(
    WorkerContext context, ReplicaHistory history, WorkerPolicies policies, ModelComparison comparison, Func<long?> plannedSteps,
    MissedStart start, bool sharesAnchor)
{
    /// <summary>The gap, in multiples of the usual slack, from which a worker that keeps training copies a second model.</summary>
    private const int SlacksOfFlappingLink = 4;

    /// <summary>The number of packets after which the speed of the links is read again.</summary>
    private const int PacketsPerMeasurement = 64;

    /// <summary>The share of the plan that a late worker may have missed without copying a model.</summary>
    private const double MaxMissedPlan = 0.1;

    private static readonly Pool<Ledger> Ledgers = new(static () => new());

    private int _packets;
    private volatile float _stepsPerCopy;

    /// <summary>The work in the last model that has replaced one which this worker had trained; 0 if none has.</summary>
    private long _workOfLastCopy;

    /// <summary>The steps that sending the model would take; 0 if that is not known.</summary>
    public double StepsPerCopy => _stepsPerCopy;

    /// <summary>Records that a peer's model has just replaced one that this worker had trained.</summary>
    public void Copied() => Volatile.Write(ref _workOfLastCopy, history.ContainedSteps);

    /// <summary>Counts a packet that has been applied. The links are measured only then, because an outage makes them look slow.</summary>
    public void Applied(INeighbors neighbors)
    {
        int packets = Interlocked.Increment(ref _packets);
        if (packets % PacketsPerMeasurement != 0)
            return;
        double bytesPerStep = neighbors.UsualRate() * policies.StepTime.TotalSeconds;
        if (bytesPerStep > 0)
            _stepsPerCopy = (float)(context.PayloadBytes / bytesPerStep);
    }

    /// <summary>
    /// Returns true if a worker that joins late needs no copy of a peer's model. If it has the same initial weights and is not stale,
    /// the peers' messages bring it most of their progress.
    /// </summary>
    public bool CatchesUpWith(ModelInfo peer)
    {
        // Within one machine, as after a staggered start, a copy costs next to nothing.
        if (context.Options.MaxUpload is null && context.Peers.Find(peer.Sender)?.Host == IPAddress.Loopback.ToString())
            return false;

        ModelInfo own = history.Info;
        bool isComparable = (own.Version.InitialWeights == default) == (peer.Version.InitialWeights == default);
        if (!isComparable || own.Version.InitialWeights.DifferFrom(peer.Version.InitialWeights))
            return false;

        // Rank 0's anchor becomes the final model, so it must lack nothing. A weight that changed only at the start is never sent again.
        if (sharesAnchor && own.Version.IsFromFirst)
            return false;

        // In a short run, the learning rate would decay before the two models agree.
        double missed = peer.ContainedSteps - own.ContainedSteps;
        if (missed > MaxMissedPlan * plannedSteps())
            return false;
        return missed <= Staleness.SlackOf(comparison.Pace, context.Options);
    }

    /// <summary>Returns Average to apply a packet, KeepOwn to ignore it, or Adopt to copy a model.</summary>
    /// <param name="own">This worker's model.</param>
    /// <param name="theirs">The status of the packet.</param>
    /// <param name="theirLedger">Its ledger.</param>
    /// <param name="neighbors">The links; null if this worker no longer trains.</param>
    public ExchangeAction Decide(in ModelInfo own, in ModelInfo theirs, Ledger theirLedger, INeighbors? neighbors)
    {
        PeerRecord? sender = context.Peers.Record(theirs.Sender);
        int ignored = sender?.IgnoredPackets ?? 0;
        Ledger ledger = history.SharedLedger(Ledgers.Rent());
        ExchangeAction action = Staleness.DecideOneWay(
            new(own.Version, ledger), new(theirs.Version, theirLedger), comparison.Pace, context.Options, ignored);

        bool canKeepGap = sharesAnchor && !own.Version.InitialWeights.DifferFrom(theirs.Version.InitialWeights);
        if (canKeepGap)
        {
            // The size of the gap alone does not settle it: a copy may cost more than it gains, or make up for a missed start.
            if (action == ExchangeAction.Adopt && !IsWorthCopy(ledger, theirLedger))
                action = ExchangeAction.Average;
            if (action == ExchangeAction.Average && own.Version.Loads == theirs.Version.Loads && neighbors is not null)
                action = start.Decide(ledger, theirs, theirLedger, neighbors);
        }

        Ledgers.Return(ledger);

        if (action == ExchangeAction.KeepOwn)
            sender?.IgnoredPackets = ignored + 1;
        else if (action == ExchangeAction.Average)
            sender?.IgnoredPackets = 0;
        return action;
    }

    /// <summary>Returns false if this worker should go on with its gap, and let the missed samples be read again where needed.</summary>
    private bool IsWorthCopy(Ledger own, Ledger peer)
    {
        // The steps during a download are discarded, so they are its cost.
        long gap = peer.StepsUnknownTo(own);
        if (gap < _stepsPerCopy)
            return false;
        long copied = Volatile.Read(ref _workOfLastCopy);
        if (copied == 0 || gap > SlacksOfFlappingLink * Staleness.SlackOf(comparison.Pace, context.Options))
            return true;

        // A link that has failed again since the last copy will probably undo the next one too. But if the peer lacks even the work
        // in that copy, this is still the same outage, after which several groups meet in turn.
        long apart = own.StepsUnknownTo(peer);
        bool hasSlept = apart < Staleness.FewSteps;
        bool isSameOutage = apart > own.ContainedSteps - copied + Staleness.FewSteps;
        return hasSlept || isSameOutage;
    }
}
