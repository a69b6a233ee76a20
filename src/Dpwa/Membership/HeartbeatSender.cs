using Dpwa.Execution;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Runs the background loop that sends the membership table to peers.</summary>
/// <remarks>
/// In each tick, the membership table is sent to a few connected peers, which reply with theirs. An urgent change wakes the loop early,
/// and goes to all of them. A heartbeat is not a request, so it never collides with an exchange.
/// </remarks>
internal sealed class HeartbeatSender
{
    /// <summary>The number of connections that get a heartbeat in each tick.</summary>
    private const int Fanout = 2;

    /// <summary>
    /// In a larger cluster without a plan, nothing depends on the membership table before the end, so it is not sent until then.
    /// </summary>
    private const int ManyWorkers = 32;

    /// <summary>The pause after a broadcast, per entry of the membership table, so that a burst of changes is batched.</summary>
    private static readonly TimeSpan PausePerEntry = TimeSpan.FromMilliseconds(1);

    private readonly RpcEndpoint _endpoint;
    private readonly SharedMembership _shared;
    private readonly PeerLiveness _liveness;
    private readonly LifetimeCounts _lifetime;
    private readonly HeartbeatPacing _pacing;
    private readonly HeartbeatTargets _targets;
    private readonly Alarm _alarm;
    private bool _mustRedial;

    public HeartbeatSender(
        RpcEndpoint endpoint, SharedMembership shared, PeerLiveness liveness, LifetimeCounts lifetime, HeartbeatPacing pacing)
    {
        _endpoint = endpoint;
        _shared = shared;
        _liveness = liveness;
        _lifetime = lifetime;
        _pacing = pacing;
        _alarm = new(endpoint);
        _targets = new(endpoint, opened: link => link.SendHeartbeat(Encode(MessageType.Heartbeat), expectsReply: true));
    }

    private TimeSpan Interval => FailureDetector.IntervalOf(_endpoint.Options);

    /// <summary>Starts the loop, unless the cluster is large. A token's world size is only an upper limit, so it does not count.</summary>
    public void StartIfSmall()
    {
        if (_endpoint.Peers.WorkerCount <= ManyWorkers || _endpoint.Options.HasToken)
            Start();
    }

    /// <summary>Starts the loop, unless it is already running.</summary>
    public void Start()
    {
        if (_liveness.TryStartTracking())
            _endpoint.RunInBackground(RunAsync);
    }

    /// <summary>Wakes the loop and all who wait for the membership table, after an urgent change or when the worker shuts down.</summary>
    public void Wake()
    {
        _alarm.Ring();
        _shared.NotifyChanged();
    }

    /// <summary>Makes the loop retry unreachable peers without their backoff. Call it during an edit.</summary>
    public void RequestRedial() => _mustRedial = true;

    /// <summary>Keeps the membership table from filling a slow link at the end of this run. See <see cref="HeartbeatPacing"/>.</summary>
    public void Pace(double bytesPerSecond)
    {
        _shared.Use(_ => _pacing.BytesPerSecond = bytesPerSecond);
        ConnectToLowestRank();
    }

    /// <summary>Sends a heartbeat that needs no reply on all connections.</summary>
    public void SendToAll(byte[] message)
    {
        foreach (Link link in _targets.OpenLinks())
            link.SendHeartbeat(message, expectsReply: false);
    }

    /// <summary>Encodes the current record under the lock, so that it belongs to the same run as the message's header.</summary>
    public byte[] Encode(MessageType type) => _shared.Use(table => Encode(type, table.ToMessage()));

    private byte[] Encode(MessageType type, MembershipMessage message) =>
        _endpoint.Encode(new RawMessage(type, MembershipFormat.Encode(message with { Age = _lifetime.Age })), to: 0);

    /// <summary>With pacing, peers forward changes late, so the likely saver needs to hear this worker's changes directly.</summary>
    private void ConnectToLowestRank()
    {
        MembershipSnapshot view = _shared.View;
        WorkerEntry? lowest = view.Live.MinBy(peer => peer.Rank);
        if (lowest is null || lowest.Rank >= view.Self.Rank)
            return;
        if (_targets.OpenLinks().Any(link => link.Peer == lowest.Id))
            return;
        if (_endpoint.Peers.Record(lowest.Id) is { IsUnreachable: false } peer)
            _endpoint.RunInBackground(() => _endpoint.Connections.TryOpenAsync(peer).AsTask());
    }

    private async Task RunAsync()
    {
        TimeSpan nextTick = _endpoint.Now + Interval;
        while (!_endpoint.IsClosing)
        {
            TimeSpan due = _pacing.BroadcastAt < nextTick ? _pacing.BroadcastAt.Value : nextTick;
            await _alarm.WaitAsync(due - _endpoint.Now).ConfigureAwait(false);
            if (_endpoint.IsClosing)
                return;

            bool isTick = _endpoint.Now >= nextTick;
            if (isTick)
                nextTick = _endpoint.Now + Interval;
            Link[] links = _targets.OpenLinks();
            WorkerEntry[] lateStarters = _liveness.FindLateStarters();
            Beat beat = _shared.Use(table => Prepare(table, links, lateStarters, isTick));
            Send(beat, links);
            _shared.NotifyChanged();
            if (beat.Audience == Audience.All)
                await _endpoint.PauseAsync(beat.Entries * PausePerEntry).ConfigureAwait(false);
        }
    }

    /// <summary>Brings the membership table up to date, and encodes the messages that are due.</summary>
    private Beat Prepare(MembershipTable table, Link[] links, WorkerEntry[] lateStarters, bool isTick)
    {
        if (isTick)
            _shared.Edit(Tick);
        _liveness.Update(links, lateStarters);
        if (_mustRedial)
            _targets.RetryAll();
        _mustRedial = false;

        MembershipMessage message = table.ToMessage();
        Audience audience = ChooseAudience(message, links.Length, isTick);
        bool sendsTable = audience != Audience.Nobody && links.Length > 0;
        bool sendsOwnEntry = _pacing.TakeOwnEntry();
        return new(
            audience,
            OwnEntry: sendsOwnEntry ? Encode(MessageType.HeartbeatReply, WithOnlyOwnEntry(message)) : null,
            WholeTable: sendsTable ? Encode(MessageType.Heartbeat, message) : [],
            message.Entries.Count,
            table.Ticks,
            table.RecentlyHeard());
    }

    /// <summary>A peer that heard of a save before the saver's announcement would conclude that the run has ended without it.</summary>
    private static MembershipMessage WithOnlyOwnEntry(MembershipMessage message)
    {
        bool hasAnnounced = message.Entries[0].Entry.Announced is not null;
        return message with { Entries = [message.Entries[0]], Saved = hasAnnounced ? message.Saved : null };
    }

    private void Tick(MembershipTable table)
    {
        bool wasStalled = table.Self.IsStalled;
        table.Tick();
        if (table.Self.IsStalled != wasStalled)
            _pacing.AddUrgentChange();
    }

    private Audience ChooseAudience(MembershipMessage message, int connections, bool isTick)
    {
        bool isBroadcastDue = _pacing.TakeBroadcast(message, connections, _endpoint.Now);
        if (isBroadcastDue)
            return Audience.All;
        return isTick ? Audience.Few : Audience.Nobody;
    }

    private void Send(Beat beat, Link[] links)
    {
        int fanout = _pacing.IsLimited ? 1 : Fanout;
        Link[] recipients = beat.Audience switch
        {
            Audience.All => links,
            Audience.Few => _targets.Next(links, fanout, quietSince: _endpoint.Now - Interval / 2),
            _ => [],
        };
        foreach (Link link in recipients)
            link.SendHeartbeat(beat.WholeTable, expectsReply: true);
        if (beat.OwnEntry is not null)
        {
            foreach (Link link in links.Except(recipients))
                link.SendHeartbeat(beat.OwnEntry, expectsReply: false);
        }

        _endpoint.Connections.CloseSpareCircuits(kept: Fanout);
        _targets.Dial(beat.Tick, beat.RecentlyHeard, needsAny: links.Length < Fanout);
    }

    /// <summary>The connected peers that get the whole membership table.</summary>
    private enum Audience
    {
        Nobody,
        Few,
        All,
    }

    /// <summary>The work of one iteration, which is prepared under the lock and done outside of it.</summary>
    private readonly record struct Beat(
        Audience Audience, byte[]? OwnEntry, byte[] WholeTable, int Entries, long Tick, HashSet<ulong> RecentlyHeard);
}
