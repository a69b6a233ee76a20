using Dpwa.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Membership;

/// <summary>Tells which workers are alive, and adds the transport's and the launcher's observations to the membership table.</summary>
/// <remarks>
/// Missing heartbeats alone do not tell a crash from an outage, a long transfer or a slow start. The heartbeat loop therefore
/// calls <see cref="Update"/> each time that it wakes up.
/// </remarks>
/// <param name="endpoint">This worker.</param>
/// <param name="shared">Its record.</param>
/// <param name="isStarting">Implements <see cref="IsStarting"/>.</param>
internal sealed class PeerLiveness(RpcEndpoint endpoint, SharedMembership shared, Func<string, bool> isStarting)
{
    private PeerList? _expected;
    private bool _isTracking;

    /// <summary>Whether heartbeats have started. Until then, all configured workers count as live and as training.</summary>
    public bool IsTracking => Volatile.Read(ref _isTracking);

    /// <summary>The number of live workers, including this one.</summary>
    public int LiveWorkers => IsTracking ? shared.View.Live.Length + 1 : endpoint.Peers.WorkerCount;

    /// <summary>The number of workers that are known to train, including this one.</summary>
    public int Trainers => IsTracking ? shared.View.Trainers : endpoint.Peers.WorkerCount;

    /// <inheritdoc cref="IRelays.EndedBy"/>
    public string? EndedByAtRelay => endpoint.Dialer.Relays?.EndedBy;

    private TimeSpan Interval => FailureDetector.IntervalOf(endpoint.Options);

    /// <summary>Returns true if this machine's launcher has started a worker that has neither joined nor exited yet.</summary>
    public bool IsStarting(string worker) => isStarting(worker);

    /// <inheritdoc cref="MembershipTable.MayBeInOutage"/>
    public bool MayBeInOutage(ulong peer) => shared.Use(peer, static (table, id) => table.MayBeInOutage(id));

    /// <summary>Starts to judge peers by their heartbeats. Returns false if that has already started.</summary>
    public bool TryStartTracking() => shared.TryEdit(_ =>
    {
        if (_isTracking)
            return false;
        _isTracking = true;
        ExpectPeers();
        return true;
    });

    /// <summary>Assumes that all known peers are alive. Otherwise, a short run could end without waiting for them.</summary>
    public void ExpectPeers() => shared.Edit(table =>
    {
        _expected = endpoint.Peers.List;
        foreach ((int rank, string name) in _expected.Names.Take(MembershipFormat.MaxEntries).Index())
            table.Expect(name, rank);
    });

    /// <summary>Calls <see cref="ExpectPeers"/> if discovery has changed the list of peers. Call it during an edit.</summary>
    public void ExpectNewPeers()
    {
        if (IsTracking && endpoint.Peers.List != _expected)
            ExpectPeers();
    }

    /// <summary>
    /// Returns the peers that are still starting although this worker has finished. The end of the run waits for them, because
    /// they would otherwise repeat a short training, or miss the next one. This reads files, so never call it during an edit.
    /// </summary>
    public WorkerEntry[] FindLateStarters()
    {
        MembershipSnapshot view = shared.View;
        if (view.Self.Stage != RunStage.Finished)
            return [];
        return [.. view.All.Where(peer => !peer.HasJoined && IsStarting(peer.Name))];
    }

    /// <summary>Counts the signs of life other than heartbeats, and then decides why the remaining peers have timed out.</summary>
    /// <param name="links">The open connections.</param>
    /// <param name="lateStarters">The result of <see cref="FindLateStarters"/>.</param>
    public void Update(Link[] links, WorkerEntry[] lateStarters) => shared.Edit(table =>
    {
        ExpectNewPeers();
        foreach (WorkerEntry peer in lateStarters)
            table.MarkComing(peer.Id);
        foreach (Link link in links.Where(link => link.IsTransferring))
            table.HeardDirectly(link.Peer, link.Record?.Incarnation ?? 0);
        table.Judge(EvidenceOf, IsTokenUnanswered());
    });

    private Evidence EvidenceOf(WorkerEntry entry)
    {
        PeerRecord? peer = endpoint.Peers.Record(entry.Id);
        IRelays? relays = endpoint.Dialer.Relays;
        TimeSpan now = endpoint.Now;

        // A healthy peer also closes connections that it no longer needs, so only a recent hang-up suggests that it has exited.
        TimeSpan recently = now - (FailureDetector.Dead + FailureDetector.Usual) * Interval;
        bool hasHungUp = peer is null || peer.HungUpAt > recently || relays?.EndedBy is not null;
        if (peer is { WasMetDirectly: true } && peer.Incarnation >= entry.Incarnation)
            return new(hasHungUp, OpenTicks: long.MaxValue);

        TimeSpan? timeWithRelay = now - relays?.ReachableSince;
        return new(hasHungUp, OpenTicks: (long?)(timeWithRelay / Interval));
    }

    /// <summary>Returns true if this worker has a token, and no address of it has led to the run.</summary>
    private bool IsTokenUnanswered()
    {
        if (endpoint.Dialer.Relays is not { HasMetWorker: false } relays)
            return false;

        // When a relay has just become reachable, its workers need some time to meet. Until then, it is no answer.
        bool hadTimeToMeet = endpoint.Now - relays.ReachableSince > FailureDetector.Dead * Interval;
        return !hadTimeToMeet;
    }
}
