using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;

namespace Dpwa.Policies;

/// <summary>
/// Reports the decisions of the policies, in the log when they change and in the status. Do not hold a lock when you call
/// it, because the user's logger may be slow.
/// </summary>
/// <remarks>
/// The policies do no I/O, so this class logs for them. <see cref="Stepped"/> compares their state with that of the
/// last step, and <see cref="Exchanged"/> reports the outcome of an exchange. The latter also marks a peer as rejected,
/// or as accepted again, in its record. The lock guards only the last state transfer, which <see cref="Status"/> reads.
/// </remarks>
internal sealed class DecisionLog(WorkerContext context, Func<long> currentStep, WorkerPolicies policies)
{
    /// <summary>The user is not warned if fewer steps than this are discarded or repeated.</summary>
    public const int NotableSteps = 10;

    private readonly Lock _lock = new();
    private Toggle _nonIid;
    private Toggle _waits;
    private Toggle _staging;
    private bool _isIsolated;

    /// <summary>The number of consecutive exchanges in which a peer has reported that it rejects this worker's model.</summary>
    private int _timesRejected;

    /// <summary>The last state transfer: its source, this worker's step at the time, and the steps that it has discarded.</summary>
    private (string? Peer, long Step, double Steps) _lastTransfer;

    /// <summary>Whether this worker has loaded weights, and has not warned since that a peer has not.</summary>
    private bool _hasLoaded;

    /// <summary>Whether this process left a run without a final merge, and is now rejoining it.</summary>
    public bool IsRejoining { get; init; }

    /// <summary>Whether the last step has only queued its transfers on the device.</summary>
    public bool StagesAsynchronously { get; set; }

    private WorkerLog Log => context.Log;

    /// <summary>Returns the current decisions.</summary>
    public WorkerDecisions Status()
    {
        PolicyState state = policies.StateIn(currentStep());
        string[] rejected = context.Peers.Rejected();
        lock (_lock)
        {
            return new WorkerDecisions
            {
                RejectedPeers = [.. rejected.Order(StringComparer.Ordinal)],
                StateTransferSource = _lastTransfer.Peer,
                StateTransferStep = _lastTransfer.Step,
                DiscardedSteps = _lastTransfer.Steps,
                IsNonIid = state.IsNonIid,
                WaitsForExchanges = state.Waits,
                IsIsolated = state.IsIsolated,
                StagesAsynchronously = StagesAsynchronously,
            };
        }
    }

    /// <summary>Logs the decisions that have changed since the last step.</summary>
    public void Stepped()
    {
        long step = currentStep();
        PolicyState state = policies.StateIn(step);
        if (_nonIid.TryChange(state.IsNonIid, step))
        {
            Log.DataDistribution(state.IsNonIid
                ? "The workers' data seem to be non-IID, because their updates consistently point in different directions"
                : "The workers' data no longer appear to be non-IID");
        }

        if (_waits.TryChange(state.Waits, step))
            context.Log.Switched(_waits.Verb, "waiting for short exchanges", "wait_for_exchange");
        if (_staging.TryChange(StagesAsynchronously, step))
            context.Log.Switched(_staging.Verb, "copying its model from the device in the background", "async_staging");

        bool wasIsolated = _isIsolated;
        _isIsolated = state.IsIsolated;
        _hasLoaded |= _isIsolated;
        if (_isIsolated && !wasIsolated)
            Log.Sometimes("isolated")?.Isolated(LoadIsolation.Steps);
        if (state.IsUndone)
            Log.Once("undone")?.AveragingIsUndone();
    }

    /// <summary>Reports an exchange whose transfer has completed.</summary>
    public void Exchanged(
        in ExchangePlan plan, in ModelInfo own, in ModelInfo theirs, in CommitResult result, DiscardedSteps discarded = default)
    {
        if (result.Outcome is CommitOutcome.Superseded or CommitOutcome.Unwritable)
        {
            context.ReportOneSided(theirs.Sender, WhyNotApplied(theirs, result));
            return;
        }

        NoteVerdict(theirs, result);
        if (!result.IsApplied)
            return;
        Met(plan.Action, own, theirs, discarded);
        if (plan.Action != ExchangeAction.Average)
            return;
        if (own.Version.IsLoadedAfter(theirs.Version) && _hasLoaded)
        {
            _hasLoaded = false;
            Log.Sometimes("loaded alone")?.LoadedAlone(context.NameOf(theirs.Sender));
        }
    }

    /// <summary>Reports a state transfer, or an average with a model that started from different weights.</summary>
    public void Met(ExchangeAction action, in ModelInfo own, in ModelInfo theirs, DiscardedSteps discarded = default)
    {
        bool hasOtherWeights = own.Version.InitialWeights.DifferFrom(theirs.Version.InitialWeights);
        if (action == ExchangeAction.Adopt)
            ReportTransfer(own, theirs, discarded, hasOtherWeights);
        else if (hasOtherWeights && action != ExchangeAction.KeepOwn)
            Log.Once("initial weights")?.DifferentInitialWeights(context.NameOf(theirs.Sender));
    }

    /// <summary>Explains why a fully received model was not averaged. The peer may have applied its side of the exchange.</summary>
    public string WhyNotApplied(in ModelInfo theirs, in CommitResult result) => result.Outcome switch
    {
        CommitOutcome.Rejected =>
            $"the model of {context.NameOf(theirs.Sender)} is an outlier, {Times(result.TimesUsual)} further from this worker's "
            + "model than usual",
        CommitOutcome.Superseded => "this worker's model was replaced or overtook the peer's during the exchange",
        _ => "the average could not be written, because all snapshots are in use or a value was not finite",
    };

    /// <summary>Formats a ratio for the log.</summary>
    public static string Times(double ratio) => ratio < 1e6 ? $"{ratio:0} times" : "millions of times";

    private void ReportTransfer(in ModelInfo own, in ModelInfo theirs, DiscardedSteps discarded, bool hasOtherWeights)
    {
        string peer = context.NameOf(theirs.Sender);
        lock (_lock)
            _lastTransfer = (peer, currentStep(), discarded.Steps);
        if (discarded.Steps >= NotableSteps)
            Log.StepsDiscarded(context.Name, peer, discarded.Steps, discarded.Fate);
        else if (own.Clock >= NotableSteps)
            Log.WeightsWereStale(context.Name, peer, ProgressKey.Of(theirs).LeadOver(ProgressKey.Of(own)));
        else if (IsRejoining)
            Log.Rejoined(peer);
        else if (!hasOtherWeights)
            Log.ModelCopied(peer, theirs.ContainedSteps);
        else if (IsIntendedStart(own.Version, theirs.Version))
            Log.StartsFromPeer(peer);
        else
            Log.InitialWeightsDiscarded(context.Name, peer, theirs.ContainedSteps);
    }

    /// <summary>Returns true if all workers should start from the first one's weights, and this copy does not discard those.</summary>
    private bool IsIntendedStart(in ModelVersion own, in ModelVersion theirs) =>
        context.Options.Bootstrap == BootstrapSource.First && (theirs.IsFromFirst || !own.IsFromFirst);

    private void NoteVerdict(in ModelInfo theirs, in CommitResult result)
    {
        bool isRejected = result.Outcome == CommitOutcome.Rejected;
        PeerRecord? peer = context.Peers.Record(theirs.Sender);
        bool hasChanged = peer is not null && peer.IsRejected != isRejected;
        peer?.IsRejected = isRejected;

        _timesRejected = theirs.Rejects ? _timesRejected + 1 : 0;
        if (_timesRejected == 2 * OutlierFilter.MaxRejections)
            Log.Sometimes("own outlier")?.OwnModelIsRejected(_timesRejected);
        if (isRejected)
            DpwaMeter.OutlierRejected(context.Name);
        if (!hasChanged)
            return;
        string name = context.NameOf(theirs.Sender);
        if (isRejected)
            Log.Sometimes("rejected", name)?.PeerRejected(WhyNotApplied(theirs, result));
        else if (result.Outcome == CommitOutcome.Tolerated)
            Log.Sometimes("tolerated", name)?.OutlierTolerated(name, Times(result.TimesUsual));
        else
            Log.Sometimes("accepted", name)?.PeerAccepted(name);
    }

    /// <summary>The logged state of a decision. One that keeps changing is logged more and more rarely.</summary>
    private struct Toggle
    {
        /// <summary>The number of steps without a message after the first change. Each logged change doubles it.</summary>
        private const long FirstPause = 200;

        private long _quietUntil;
        private long _pause;

        public bool IsOn { get; private set; }

        public readonly string Verb => IsOn ? "starts" : "stops";

        /// <summary>Returns true if the decision has changed and should be logged now; otherwise, false.</summary>
        public bool TryChange(bool isOn, long step)
        {
            if (isOn == IsOn || step < _quietUntil)
                return false;
            _pause = Math.Max(FirstPause, 2 * _pause);
            IsOn = isOn;
            _quietUntil = step + _pause;
            return true;
        }
    }
}
