using Dpwa.Execution;
using Dpwa.Progress;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Lets a worker read the state of all workers in its run, and publish its own.</summary>
/// <remarks>
/// A run has no coordinator, so each worker keeps a <see cref="MembershipTable"/> and gossips it in heartbeats. Most callers only
/// read the <see cref="View"/> and call <c>Publish</c>, which they may do on any thread. The other tasks belong to the parts
/// that this class creates.
/// </remarks>
internal sealed class Heartbeats
{
    private readonly RpcEndpoint _endpoint;
    private readonly SharedMembership _shared;
    private readonly HeartbeatPacing _pacing = new();
    private readonly string _host;
    private bool _isClosed;

    /// <param name="endpoint">This worker.</param>
    /// <param name="rank">Its rank.</param>
    /// <param name="number">The number of the run in this process, from 1.</param>
    /// <param name="isReturning">true if the worker has been restarted.</param>
    /// <param name="host">The name of its machine.</param>
    /// <param name="isStarting">Implements <see cref="PeerLiveness.IsStarting"/>.</param>
    public Heartbeats(RpcEndpoint endpoint, int rank, byte number, bool isReturning, string host, Func<string, bool> isStarting)
    {
        _endpoint = endpoint;
        Rank = rank;
        _host = string.Concat(host.Where(char.IsAscii).Take(MembershipFormat.MaxHost));
        _shared = new(NewTable());

        // A fresh worker draws a random run ID. A restarted one instead joins whichever run it finds, even one that has
        // ended.
        OwnHeader = new(endpoint, number, isReturning ? RunPrecedence.Returning : RunPrecedence.Drawn);
        Experiments = new PeerExperiments(endpoint, OwnHeader);
        Lifetime = new(endpoint, _shared, OwnHeader);
        Liveness = new(endpoint, _shared, isStarting);
        Sender = new(endpoint, _shared, Liveness, Lifetime, _pacing);
        Receiver = new(endpoint, _shared, OwnHeader, Experiments, Liveness, Lifetime, _pacing, Sender) { HeardOfSaves = AcknowledgeSaves };
    }

    /// <summary>Occurs on any thread when the membership table has changed.</summary>
    public event Action? Changed
    {
        add => _shared.Changed += value;
        remove => _shared.Changed -= value;
    }

    /// <summary>This worker's rank.</summary>
    public int Rank { get; }

    /// <summary>Decides whether a peer belongs to this run.</summary>
    public OwnHeader OwnHeader { get; }

    /// <summary>Decides whether a peer's settings fit this worker's.</summary>
    public PeerExperiments Experiments { get; }

    /// <summary>Carries the run's age and counts across checkpoints.</summary>
    public LifetimeCounts Lifetime { get; }

    /// <summary>Tells which workers are alive.</summary>
    public PeerLiveness Liveness { get; }

    /// <summary>Sends the membership table, in a background loop.</summary>
    public HeartbeatSender Sender { get; }

    /// <summary>Merges the records that peers send.</summary>
    public HeartbeatReceiver Receiver { get; }

    /// <inheritdoc cref="SharedMembership.View"/>
    public MembershipSnapshot View => _shared.View;

    /// <inheritdoc cref="OwnHeader.Id"/>
    public RunId Id => OwnHeader.Id;

    /// <inheritdoc cref="OwnHeader.Header"/>
    public SenderHeader Header => OwnHeader.Header;

    /// <summary>The time from one tick to the next.</summary>
    public TimeSpan Interval => FailureDetector.IntervalOf(_endpoint.Options);

    /// <summary>Whether the first step is published at once, so that peers need not wait for a tick to count this trainer.</summary>
    public bool AnnouncesFirstStep { get; set; }

    /// <summary>
    /// Returns the membership table with this worker's latest step counts, which <see cref="View"/> may lack until the next tick.
    /// </summary>
    public MembershipSnapshot ViewWithCounts() => _shared.RefreshView();

    /// <summary>Waits until the membership table is no longer the given one, or for a tick. Shutting down ends the wait too.</summary>
    public async Task WhenChangedAsync(MembershipSnapshot seen)
    {
        var alarm = new Alarm(_endpoint);
        Changed += alarm.Ring;
        bool mustWait = ReferenceEquals(View, seen) && !_endpoint.IsClosing;
        await alarm.WaitAsync(mustWait ? Interval : TimeSpan.Zero).ConfigureAwait(false);
        Changed -= alarm.Ring;
    }

    /// <summary>Publishes the terms of the program's plan, and the number of samples that only this worker has.</summary>
    public void Declare(in PlanTerms terms, long ownSamples)
    {
        OwnHeader.SetTerms(terms);
        Publish(self => self with { OwnSamples = ownSamples });
    }

    /// <summary>Counts a step of this worker. The cached view stays, so that a step allocates nothing.</summary>
    public void CountStep(long samples, TimeSpent time)
    {
        // The count and the age change under one lock, so that tracking or the next run cannot begin between them.
        bool isFirstTrackedStep = _shared.Use((owner: this, samples, time), static (table, step) =>
        {
            long steps = table.CountStep(step.samples, step.time, step.owner.Lifetime.Age);
            step.owner.Lifetime.MarkStep();
            return steps == 1 && step.owner.Liveness.IsTracking;
        });
        if (isFirstTrackedStep && AnnouncesFirstStep)
            Publish(static self => self with { Heartbeat = self.Heartbeat + 1 });
    }

    /// <inheritdoc cref="MembershipTable.CountUpload"/>
    public void CountUpload(UploadCounts round) => _shared.Use(round, static (table, counts) => table.CountUpload(counts));

    /// <inheritdoc cref="MembershipTable.Processors"/>
    public void SetProcessors(Processors processors) => _shared.Edit(table => table.Processors = processors);

    /// <summary>Changes this worker's entry, and tells the peers if it differs.</summary>
    public void Publish(Func<WorkerEntry, WorkerEntry> change) => PublishEdit(table =>
    {
        WorkerEntry before = table.Self;
        WorkerEntry after = change(before);
        if (after == before || _isClosed)
            return false;

        if (before.Stage == RunStage.Training && after.Stage != RunStage.Training)
            Sender.RequestRedial();
        table.Publish(after);
        bool hasAcceptedFinalModel = after.Accepted != 0;
        if (hasAcceptedFinalModel)
            OwnHeader.MarkEnded();
        return true;
    });

    /// <summary>Asks all workers to stop training.</summary>
    public void Publish(StopRequest stop) => PublishEdit(table => table.Merge(stop));

    /// <summary>Tells the peers that the final model has been saved.</summary>
    public void Publish(SavedResult saved) => PublishEdit(table => table.Merge(saved));

    /// <summary>Publishes the next revision of the main process's state.</summary>
    public void Publish(MainState state) =>
        PublishEdit(table => table.Merge(state with { Revision = table.MainState?.Revision + 1 ?? 0 }));

    /// <summary>Leaves a run that has ended, and begins the next one of this process.</summary>
    public void BeginNextRun()
    {
        byte[]? lastHeartbeat = _shared.Use(SwitchToNextRun);
        if (lastHeartbeat is not null)
            Sender.SendToAll(lastHeartbeat);
    }

    /// <summary>Leaves the run permanently, and returns the encoded record for the goodbye message.</summary>
    public byte[] Close() => _shared.Use(table =>
    {
        _isClosed = true;
        return Leave(table);
    });

    /// <summary>Returns the last heartbeat of the run that has ended; null if the worker has shut down.</summary>
    private byte[]? SwitchToNextRun(MembershipTable ended)
    {
        if (_isClosed)
            return null;
        byte[] lastHeartbeat = _endpoint.Encode(new RawMessage(MessageType.HeartbeatReply, Leave(ended)), to: 0);
        Receiver.RememberRun(Id, lastHeartbeat);

        OwnHeader.BeginNextRun();
        _shared.Replace(NewTable());
        Lifetime.BeginRun();
        _pacing.BytesPerSecond = 0;
        Liveness.ExpectPeers();
        return lastHeartbeat;
    }

    private byte[] Leave(MembershipTable current)
    {
        _shared.Edit(table => table.Publish(table.Self with { Stage = RunStage.Left }));
        return Liveness.IsTracking ? MembershipFormat.Encode(current.ToMessage()) : [];
    }

    private void AcknowledgeSaves() =>
        Publish(self => self with { KnownSaves = _shared.Use(table => table.Saved?.Saves.Length ?? 0) });

    /// <summary>Edits the membership table. If the function returns true, the change is sent without waiting for a tick.</summary>
    private void PublishEdit(Func<MembershipTable, bool> tryChange)
    {
        bool hasChanged = _shared.TryEdit(table =>
        {
            if (!tryChange(table))
                return false;
            _pacing.AddOwnChange();
            Liveness.ExpectNewPeers();
            return true;
        });
        if (!hasChanged)
            return;
        Sender.Start();
        Sender.Wake();
    }

    private MembershipTable NewTable()
    {
        DpwaOptions options = _endpoint.Options;
        var self = new WorkerEntry(_endpoint.Name, Rank) { Incarnation = _endpoint.Incarnation, Ranks = options.Ranks, Host = _host };
        return new(self, () => _endpoint.Upload.Bytes, options.Policies.StallDetection)
        {
            OutageTicks = (long)Math.Ceiling(options.OutageTimeout / Interval),
        };
    }
}
