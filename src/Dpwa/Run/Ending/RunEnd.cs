using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Run.Training;
using Dpwa.Transport.Rpc;

namespace Dpwa.Run.Ending;

/// <summary>How a worker ends its part of a run.</summary>
/// <param name="Wait">How long it waits for workers that still train; null for no limit.</param>
/// <param name="IsLeaving">true if it has been told to shut down. It then leaves after the wait, instead of ending the run for all.</param>
internal sealed record EndRequest(TimeSpan? Wait, bool IsLeaving = false)
{
    /// <summary>Whether it averages with them meanwhile.</summary>
    public bool Relays { get; init; }
}

/// <summary>
/// Carries out the <see cref="EndRules"/> for a worker that has published its last model, until the shared state is the final one. It
/// wakes up whenever the record changes.
/// </summary>
/// <param name="endpoint">This worker.</param>
/// <param name="heartbeats">The record.</param>
/// <param name="watch">Knows whether the run has ended without this worker.</param>
/// <param name="replica">The shared state.</param>
/// <param name="method">The method of exchanging.</param>
/// <param name="collector">Computes the mean, if this worker is elected.</param>
/// <param name="seals">Fetches it otherwise.</param>
internal sealed class RunEnd(
    RpcEndpoint endpoint, Heartbeats heartbeats, RunWatch watch, Replica replica, IPeerUpdates method, MergeCollector collector,
        SealTransfer seals)
{
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10), ReportAfter = TimeSpan.FromSeconds(3);

    private readonly Alarm _alarm = new(endpoint);
    private readonly HashSet<string> _reported = [];

    /// <summary>The seals that were made while this worker still trained.</summary>
    private Seal[] _earlier = [];

    /// <summary>The time at which a stranded worker gives up; null while it is not stranded.</summary>
    private TimeSpan? _givesUpAt;

    public SealTransfer Seals => seals;

    /// <summary>The peers because of which this worker has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

    /// <summary>Whether a collector has requested this worker's model, so that its seal takes the model into account.</summary>
    public bool WasCollected { get; set; }

    /// <summary>The time at which the wait for workers that still train has ended; null before that.</summary>
    public TimeSpan? MergeBegan { get; private set; }

    /// <summary>Returns the final model; null if this worker has left or is cut off, or the others have ended the run without it.</summary>
    public async Task<SealedModel?> RunAsync(EndRequest request)
    {
        heartbeats.Changed += _alarm.Ring;
        try
        {
            RecordView record = heartbeats.View;
            _earlier = [.. record.Live.Select(peer => peer.Seal), record.Saved?.Seal ?? default];
            Enter(new(RunStage.Finished));
            heartbeats.AwaitSilent(!request.IsLeaving);

            // Finishing triggers another connection attempt to dead peers. Give it time, because the network may have
            // recovered.
            method.Accept(request.Relays);
            if (Array.Exists(record.Gone, peer => peer.Stage != RunStage.Left))
                await endpoint.PauseAsync(heartbeats.Interval).ConfigureAwait(false);
            await FollowRulesAsync(request).ConfigureAwait(false);
            return seals.Held;
        }
        finally
        {
            heartbeats.Changed -= _alarm.Ring;
            method.Accept(false);
        }
    }

    /// <summary>Ends the wait of a worker that shuts down.</summary>
    public void Wake() => _alarm.Ring();

    private async ValueTask FollowRulesAsync(EndRequest request)
    {
        // Wait at least one heartbeat interval, so that peers that finish at the same moment can announce it.
        TimeSpan? wait = request.Wait < heartbeats.Interval ? heartbeats.Interval : request.Wait;
        TimeSpan began = endpoint.Now, deadline = began + wait ?? TimeSpan.MaxValue;
        TimeSpan expectedUntil = began + (FailureDetector.Dead + 1) * heartbeats.Interval;
        while (!endpoint.IsClosing && !GivesUp(request, began))
        {
            WorkerEntry[] trainers = [.. EndRules.Awaited(heartbeats.View)];
            if (trainers.Length > 0 && endpoint.Now >= deadline)
            {
                if (request.IsLeaving && seals.Held is null && trainers.Any(trainer => trainer.Heartbeat > 0))
                    return;
                heartbeats.Publish(self => self with { HasStoppedWaiting = true });
            }

            EndStep step = EndRules.Next(heartbeats.View, Accepts);
            method.Accept(step.Stage == RunStage.Finished && request.Relays);
            if (step.Stage != RunStage.Finished && method.IsExchanging)
            {
                await endpoint.PauseAsync(ShortPause).ConfigureAwait(false);
                continue;
            }

            MergeBegan ??= step.Stage == RunStage.Finished ? null : endpoint.Now;
            bool goesOn = await TakeAsync(step).ConfigureAwait(false);
            if (step.Stage == RunStage.Returned)
                return;
            if (goesOn)
                continue;
            if (endpoint.Now >= began + ReportAfter)
                ReportWait(trainers.Where(trainer => trainer.Heartbeat > 0 || endpoint.Now > expectedUntil), request.Wait);
            TimeSpan left = deadline - endpoint.Now;
            await _alarm.WaitAsync(left > TimeSpan.Zero && left < heartbeats.Interval ? left : heartbeats.Interval).ConfigureAwait(false);
        }
    }

    /// <summary>Returns true if this worker ends without a final model, because the run is over or it is cut off from its peers.</summary>
    private bool GivesUp(EndRequest request, TimeSpan began)
    {
        RecordView record = heartbeats.View;
        if (seals.Held is null && (watch.EndedBy is not null || (request.IsLeaving && record.CutOff is not [])))
            return true;

        // A worker that has a route to these peers may be about to report that they are dead.
        TimeSpan soon = endpoint.Now + FailureDetector.Timeout * heartbeats.Interval;
        _givesUpAt = EndRules.IsStranded(record) ? _givesUpAt ?? soon : null;
        if (!(endpoint.Now >= _givesUpAt && endpoint.Now >= began + endpoint.Options.OutageTimeout))
            return false;
        CutOffFrom = [.. record.CutOff.OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
        return true;
    }

    /// <summary>Takes a step. Returns false if nothing more can be done until the record changes.</summary>
    private async ValueTask<bool> TakeAsync(EndStep step)
    {
        if (step.Stage == RunStage.Fetching)
            return await seals.TryFetchAsync(step.Wanted).ConfigureAwait(false);
        bool isNew = heartbeats.View.Self.Stage != step.Stage;
        if (isNew && step.Stage == RunStage.Ready)
            await Reachability.ReconnectAsync(endpoint, heartbeats.View).ConfigureAwait(false);
        Enter(step);
        if (step.Stage == RunStage.Collecting && await collector.RunAsync().ConfigureAwait(false) is { } mean)
            seals.Hold(mean);
        return isNew;
    }

    private void Enter(EndStep step)
    {
        // The reach is fixed when a worker becomes ready, so that all elect the collector from the same numbers.
        RecordView record = heartbeats.View;
        int reach = record.Self.Stage != RunStage.Finished ? record.Self.Reach
            : step.Stage == RunStage.Ready ? Reachability.Count(endpoint, heartbeats)
            : 0;
        heartbeats.Publish(self => self with { Stage = step.Stage, Saves = step.Saves, Reach = reach });
    }

    /// <summary>
    /// Returns true if a sealed model may replace this worker's. It must not have less progress, as the model of a
    /// partitioned group that stopped early would. A small lag is allowed if this worker finished in time but the collector
    /// could not reach it.
    /// </summary>
    private bool Accepts(Seal seal)
    {
        using Snapshot? own = replica.LeaseNewest();
        if (own is null || seals.HasDeclined(seal))
            return false;
        if (seal.EndsRun || seals.Held is not null || own.Ledger.IsFull || (WasCollected && !_earlier.Contains(seal)))
            return seal.EndsRun || !own.Ledger.IsFull;
        bool isInTime = !_earlier.Contains(seal) || heartbeats.View.Stop is not null;
        double slack = isInTime ? Staleness.SlackOf(new(heartbeats.LiveWorkers, Step: default), endpoint.Options) : 0;
        double work = own.Ledger.Work;
        return seal.Progress >= (own.Ledger.Plan.Exists ? own.Ledger.Coverage * (1 - slack / Math.Max(1, work)) : work - slack);
    }

    private void ReportWait(IEnumerable<WorkerEntry> trainers, TimeSpan? wait)
    {
        RecordView record = heartbeats.View;
        string[] silent = [.. record.Silent.Union(record.CutOff).OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
        if (silent.Where(name => endpoint.Log.Visible.Once("silent", name) is not null).ToArray() is { Length: > 0 } names)
            endpoint.Log.Visible.WaitsForSilent(string.Join(", ", names), "final merge", endpoint.Options.OutageTimeout.TotalSeconds);
        foreach (WorkerEntry trainer in trainers.Where(trainer => !silent.Contains(trainer.Name) && _reported.Add(trainer.Name)))
            endpoint.Log.Visible.MergeWaits(
                trainer.Name, wait is { } limit ? $"for up to {limit.TotalSeconds:0} s" : "until it has finished");
    }
}
