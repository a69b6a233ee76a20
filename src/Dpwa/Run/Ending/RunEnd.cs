using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.Training;

namespace Dpwa.Run.Ending;

/// <summary>How a worker ends its part of a run.</summary>
/// <param name="Wait">How long it waits for workers that still train; null for no limit.</param>
/// <param name="IsLeaving">true if it has been told to shut down. It then leaves after the wait, instead of ending the run for all.</param>
internal sealed record EndRequest(TimeSpan? Wait, bool IsLeaving = false)
{
    /// <summary>Whether it averages with them meanwhile.</summary>
    public bool KeepsGossiping { get; init; }

    /// <summary>Whether the workers' data differ, so that their models do too.</summary>
    public bool IsNonIid { get; init; }

    /// <summary>Whether this worker downloads the final model even if it could keep its own weights.</summary>
    public bool WantsModel { get; init; }

    /// <summary>The duration of this worker's steps.</summary>
    public TimeSpan Step { get; init; }
}

/// <summary>
/// Carries out the <see cref="EndRules"/> for a worker that has published its last model, until the shared state is the final one. It
/// wakes up whenever the record changes.
/// </summary>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">The record.</param>
/// <param name="watch">Knows whether the run has ended without this worker.</param>
/// <param name="replica">The shared state.</param>
/// <param name="method">The method of exchanging.</param>
/// <param name="own">Serves this worker's last model.</param>
/// <param name="collector">Computes the mean, if this worker is elected.</param>
/// <param name="seals">Fetches it otherwise.</param>
/// <param name="reachability">Finds the peers that a collector could reach.</param>
/// <param name="request">The request.</param>
internal sealed class RunEnd(
    WorkerContext context, Heartbeats heartbeats, RunWatch watch, Replica replica, IPeerUpdates method, OwnContribution own,
    MergeCollector collector, SealTransfer seals, Reachability reachability, EndRequest request)
{
    public static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    /// <summary>The steps, beyond a timeout, for which the main worker waits for the residuals of peers that have not finished.</summary>
    private const int StragglerSteps = 4;

    /// <summary>The heartbeats of a peer that may be on their way, and so say nothing about the present.</summary>
    private const int BeatsInFlight = 2;

    /// <summary>The time for which the saver lets a dense mean spread before it saves, in case a peer has a better one.</summary>
    private static readonly TimeSpan TimeToAgree = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(3);

    private readonly TimeSpan _began = context.Now;
    private readonly Alarm _alarm = new(context);
    private readonly HashSet<string> _reported = [];

    /// <summary>The seals that were made while this worker still trained.</summary>
    private Seal[] _earlier = [];

    /// <summary>The time at which a stranded worker gives up; null while it is not stranded.</summary>
    private TimeSpan? _givesUpAt;

    private TimeSpan? _sealedAt;

    /// <summary>Occurs when this worker has computed the final model in place of a main worker that has declined.</summary>
    public event Action? StoodIn;

    public SealTransfer Seals => seals;

    public OwnContribution Own => own;

    /// <summary>The peers because of which this worker has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

    /// <summary>The time at which the wait for workers that still train has ended; null before that.</summary>
    public TimeSpan? MergeBegan { get; private set; }

    /// <summary>Whether every worker gets the weights of the final model.</summary>
    public bool IsForAll => own.Residual is null || request.WantsModel;

    /// <summary>Whether peers still need this worker, which has returned to its program, for the final model.</summary>
    public bool IsNeeded => seals.HoldsModel && !request.IsLeaving && heartbeats.View is var record
        && EndRules.IsSpreading(context.Now < Deadline ? record : record with { Self = record.Self with { HasStoppedWaiting = true } });

    /// <summary>The end of the wait for trainers. Peers that finish at the same moment get a heartbeat interval to announce it.</summary>
    private TimeSpan Deadline => _began + (request.Wait < heartbeats.Interval ? heartbeats.Interval : request.Wait) ?? TimeSpan.MaxValue;

    private Ledger Ledger => replica.Clock.SharedLedger(new());

    /// <summary>Whether any peer may have work that the final model must not lack.</summary>
    private bool NeedsAllPeers => request.IsNonIid
        || (Ledger is { IsFull: false } ledger && (own.Residual is null || (ledger.Plan.Exists && heartbeats.View.Stop is null)));

    /// <summary>Whether the residuals of a few peers are enough, so that the main worker collects wherever it is.</summary>
    private bool NeedsFewPeers => own.Residual is not null && !request.IsNonIid;

    /// <summary>Returns the final model; null if this worker has left or is cut off, or the others have ended the run without it.</summary>
    public async Task<SealedModel?> RunAsync()
    {
        heartbeats.Changed += _alarm.Ring;
        try
        {
            RecordView record = heartbeats.View;
            _earlier = [.. record.Live.Select(peer => peer.Seal), record.Saved?.Seal ?? default];
            if (own.Residual is { } residual)
                heartbeats.Pace(residual.UsualRate);
            while (method.IsSending && !request.IsLeaving)
                await context.PauseAsync(ShortPause).ConfigureAwait(false);
            Enter(new(RunStage.Finished));
            heartbeats.AwaitSilent(!request.IsLeaving);
            if (!request.KeepsGossiping)
                method.StopUpdates();

            // Finishing triggers another connection attempt to dead peers. Give it time, because the network may have
            // recovered.
            if (Array.Exists(record.Gone, peer => peer.Stage != RunStage.Left))
                await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false);
            await FollowRulesAsync().ConfigureAwait(false);
            return seals.Accepted;
        }
        finally
        {
            heartbeats.Changed -= _alarm.Ring;
            method.StopUpdates();
        }
    }

    /// <summary>Downloads the final model to a worker that has returned without it. If it is lost, a saver computes it again.</summary>
    public async Task<SealedModel?> ObtainModelAsync()
    {
        Seal seal = heartbeats.View.Self.Seal;
        seals.ForgetFailures(seal);
        while (!seals.HoldsModel && !context.IsClosing && !seals.Declined.Contains(seal)
            && heartbeats.View.Live.Any(peer => peer.HoldsModel))
        {
            if (!await seals.TryFetchAsync(seal, wantsModel: true).ConfigureAwait(false))
                await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false);
        }

        if (heartbeats.View.Self is { Saves: true, HoldsModel: false })
            await TakeAsync(new(RunStage.Collecting, Saves: true)).ConfigureAwait(false);
        heartbeats.Publish(self => self with { Stage = RunStage.Returned });
        return seals.Accepted;
    }

    /// <summary>Ends the wait of a worker that shuts down.</summary>
    public void Wake() => _alarm.Ring();

    private async ValueTask FollowRulesAsync()
    {
        TimeSpan began = context.Now, deadline = Deadline + (request.Wait is null ? default : began - _began);
        TimeSpan expectedUntil = began + (FailureDetector.Dead + 1) * heartbeats.Interval;
        WorkerEntry[] known = heartbeats.View.Live;
        while (!context.IsClosing && !GivesUp(began))
        {
            WorkerEntry[] trainers = [.. EndRules.Awaited(heartbeats.View)];
            if (trainers.Length > 0 && context.Now >= deadline)
            {
                // Only a newer entry shows that a peer trains on. If all leave while their heartbeats are held up, one must stay.
                WorkerEntry[] heard = Array.FindAll(trainers, trainer => trainer.Heartbeat > 0);
                if (!request.IsLeaving || seals.Accepted is not null || heard is [])
                    heartbeats.Publish(self => self with { HasStoppedWaiting = true });
                else if (heard.Any(peer => !known.Any(old => old.Id == peer.Id && peer.Heartbeat <= old.Heartbeat + BeatsInFlight)))
                    return;
            }

            EndStep step = EndRules.Next(heartbeats.View, DescribeOwnModel(), MaySkipStragglers(trainers), MaySaveEarly());
            if (step.Stage == RunStage.Finished && request.KeepsGossiping)
                method.ResumeUpdates();
            else
                method.StopUpdates();
            if (step.Stage != RunStage.Finished && method.IsExchanging)
            {
                await context.PauseAsync(ShortPause).ConfigureAwait(false);
                continue;
            }

            MergeBegan ??= step.Stage == RunStage.Finished ? null : context.Now;
            bool goesOn = await TakeAsync(step).ConfigureAwait(false);
            if (step.Stage == RunStage.Returned)
                return;
            if (goesOn)
                continue;
            if (context.Now >= began + ReportAfter)
                ReportWait(trainers.Where(trainer => trainer.Heartbeat > 0 || context.Now > expectedUntil), request.Wait);
            TimeSpan left = deadline - context.Now;
            await _alarm.WaitAsync(left > TimeSpan.Zero && left < heartbeats.Interval ? left : heartbeats.Interval).ConfigureAwait(false);
        }
    }

    /// <summary>Returns true if this worker ends without a final model, because the run is over or it is cut off from its peers.</summary>
    private bool GivesUp(TimeSpan began)
    {
        RecordView record = heartbeats.View;
        if (seals.Accepted is null && (watch.EndedBy is not null || (request.IsLeaving && record.CutOff is not [])))
            return true;

        // A worker that has a route to these peers may be about to report that they are dead.
        TimeSpan soon = context.Now + FailureDetector.Timeout * heartbeats.Interval;
        _givesUpAt = EndRules.IsStranded(record) ? _givesUpAt ?? soon : null;
        if (!(context.Now >= _givesUpAt && context.Now >= began + context.Options.OutageTimeout))
            return false;
        CutOffFrom = [.. record.CutOff.OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
        return true;
    }

    /// <summary>
    /// Returns true if the main worker need not wait for its peers. A straggler's last step adds nothing to a complete plan, but a
    /// silent worker may be completing the run on the other side of an outage.
    /// </summary>
    private bool MaySkipStragglers(WorkerEntry[] trainers)
    {
        bool haveHadTime = context.Now >= _began + context.Options.Timeout + StragglerSteps * request.Step;
        bool areHeard = trainers.All(peer => peer.Heartbeat > 0 && !heartbeats.MayBeInOutage(peer.Id));
        return NeedsFewPeers && (trainers is [] || (haveHadTime && areHeard && Ledger.IsFull));
    }

    private bool MaySaveEarly() => seals.Accepted is not null && !request.IsLeaving
        && (own.Residual is not null || context.Now >= (_sealedAt ??= context.Now) + TimeToAgree);

    /// <summary>Takes a step. Returns false if nothing more can be done until the record changes.</summary>
    private async ValueTask<bool> TakeAsync(EndStep step)
    {
        if (step.Stage is RunStage.Ready or RunStage.Fetching && seals.Accepted is null && context.Peers.Count > 0)
            own.Describe();
        if (step.Stage == RunStage.Fetching)
            return await seals.TryFetchAsync(step.Wanted, step.NeedsModel).ConfigureAwait(false);
        bool isNew = heartbeats.View.Self.Stage != step.Stage;
        if (isNew && step.Stage == RunStage.Ready && !NeedsFewPeers)
            await reachability.ReconnectAsync().ConfigureAwait(false);
        Enter(step);
        if (step.Stage != RunStage.Collecting)
            return isNew;
        if (await collector.RunAsync(NeedsAllPeers).ConfigureAwait(false) is not { } mean)
            return false;
        seals.Accept(mean, isHeld: true);
        RecordView record = heartbeats.View;
        if (record.Live.Any(peer => peer.Abstentions > 0 && peer.Precedes(record.Self)))
            StoodIn?.Invoke();
        return true;
    }

    private void Enter(EndStep step)
    {
        // Keep the reach once a worker is ready or has declined, so that all elect the collector from the same numbers.
        RecordView record = heartbeats.View;
        int reach = record.Self.Stage > RunStage.Finished || record.Self.Abstentions > 0 ? record.Self.Reach
            : NeedsFewPeers ? EndRules.EnoughReach
            : step.Stage == RunStage.Ready ? reachability.Count()
            : 0;
        long recency = own.Residual?.Recency ?? 0;
        heartbeats.Publish(self => self with { Stage = step.Stage, Saves = step.Saves, Reach = reach, Recency = recency });
    }

    private OwnModel DescribeOwnModel() => new(Ledger, _earlier, seals.Declined)
    {
        Slack = Staleness.SlackOf(new(heartbeats.LiveWorkers, Step: default), context.Options),
        WasJudged = own.WasJudged,
        MustBeReplaced = IsForAll || seals.IsOutlier,
    };

    private void ReportWait(IEnumerable<WorkerEntry> trainers, TimeSpan? wait)
    {
        RecordView record = heartbeats.View;
        string[] silent = [.. record.Silent.Union(record.CutOff).OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
        if (silent.Where(name => context.Log.Visible.Once("silent", name) is not null).ToArray() is { Length: > 0 } names)
            context.Log.Visible.WaitsForSilent(string.Join(", ", names), "final merge", context.Options.OutageTimeout.TotalSeconds);
        foreach (WorkerEntry trainer in trainers.Where(trainer => !silent.Contains(trainer.Name) && _reported.Add(trainer.Name)))
            context.Log.Visible.MergeWaits(
                trainer.Name, wait is { } limit ? $"for up to {limit.TotalSeconds:0} s" : "until it has finished");
    }
}
