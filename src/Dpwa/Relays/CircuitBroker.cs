using Dpwa.Configuration;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>A connected worker, its timeout and its model.</summary>
internal sealed record Supplier(string Name, TimeSpan Timeout, ModelOffer Offer);

/// <summary>
/// Pairs the connections of a relay. A worker opens one and <i>calls</i> a peer. The peer, which always has a request for its calls
/// pending, hears of it, and opens a connection to <i>accept</i> it. The two then become a <see cref="Circuit"/>.
/// </summary>
/// <remarks>
/// A relay cannot connect to a worker behind NAT, so the worker long-polls: <see cref="AnnounceCallsAsync"/> holds its
/// request until a call comes. <see cref="CallAsync"/> queues the caller, and <see cref="AcceptAsync"/> joins the two
/// connections. A call that is not accepted within the callee's timeout is refused. These methods run on the threads of
/// connections and timers, and one lock guards all callees.
/// </remarks>
internal sealed class CircuitBroker(RpcEndpoint endpoint, Admission? admission)
{
    /// <summary>The share of a worker's timeout for which its request is held while nobody calls it.</summary>
    private const double HoldShareOfTimeout = 0.4;

    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, Callee> _callees = [];

    /// <summary>The names of the workers that are connected, with the address from which each has connected.</summary>
    public Dictionary<string, string> Connected
    {
        get
        {
            lock (_lock)
            {
                return _callees.Where(callee => IsListening(callee.Value))
                    .ToDictionary(callee => endpoint.NameOf(callee.Key), callee => callee.Value.Link!.Duplex.Remote);
            }
        }
    }

    /// <summary>The connected workers that have a model.</summary>
    public Supplier[] Suppliers
    {
        get
        {
            lock (_lock)
            {
                return
                [
                    .. _callees.Where(callee => IsListening(callee.Value) && callee.Value.Offer.Supersedes(default))
                        .Select(callee => new Supplier(endpoint.NameOf(callee.Key), callee.Value.Timeout, callee.Value.Offer)),
                ];
            }
        }
    }

    /// <summary>The connected worker whose model is furthest; null if none has one.</summary>
    public Supplier? Furthest =>
        Suppliers.Aggregate(default(Supplier), (best, worker) => worker.Offer.Supersedes(best?.Offer ?? default) ? worker : best);

    /// <summary>A <see cref="PeerRelay"/> admits no workers, and tells the peer of a call itself.</summary>
    private bool IsPeerRelay => admission is null;

    /// <summary>Returns the limit on the waiting calls and the circuits of a run's workers.</summary>
    /// <remarks>Workers behind NAT have been measured at about three times the square of their number. A failed link leaves more.</remarks>
    public static long MaxCalls(int workers) => 8L * workers * workers;

    /// <summary>Returns the timeout of a worker; null if it has not asked for its calls yet.</summary>
    public TimeSpan? TimeoutOf(ulong worker)
    {
        lock (_lock)
            return _callees.GetValueOrDefault(worker)?.Timeout;
    }

    /// <summary>Answers a worker's request for its calls when there is one, or in time to show that the relay is alive.</summary>
    public ValueTask AnnounceCallsAsync(Link link)
    {
        Pending request;
        (TimeSpan timeout, ModelOffer offer, bool continuesRun) = CallsRequest.Read(link);
        if (continuesRun)
            admission?.SuspendedBy = null;
        link.Watchdog.EndCall();
        lock (_lock)
        {
            if (!_callees.TryGetValue(link.Peer, out Callee? callee))
            {
                callee = new();
                _callees[link.Peer] = callee;
            }

            bool isDue = callee.Unannounced > 0 || callee.Link != link;
            callee.WasSteady = callee.Link == link && IsListening(callee);
            callee.Link = link;
            callee.AskedAt = endpoint.Now;
            callee.Timeout = timeout;
            callee.Offer = offer;
            request = new(link);
            callee.Request = request;
            TimeSpan holdTime = isDue ? TimeSpan.Zero : HoldShareOfTimeout * callee.Timeout;
            request.Timer = StartTimer(holdTime, () => Announce(callee, request));
        }

        return new(request.Done.Task);
    }

    /// <summary>Holds a worker's connection until the peer that it calls has accepted, and their circuit has ended.</summary>
    public ValueTask CallAsync(Link link, ulong calleeId)
    {
        var call = new Pending(link);
        link.Watchdog.EndCall();
        RefusalReason? refusal = QueueCall(call, calleeId);
        if (refusal is not null)
            return link.RefuseAsync(refusal.Value);

        // Like a circuit, a waiting call is exempt from the limit. It would evict the connections on which workers hear of their calls.
        endpoint.Connections.Detach(link);
        return new(call.Done.Task);
    }

    /// <summary>Calls a worker for the relay itself.</summary>
    /// <exception cref="TransportException">The worker does not accept.</exception>
    public async ValueTask<IDuplex> DialAsync(Supplier worker)
    {
        var call = new Pending(link: null);
        RefusalReason? refusal = QueueCall(call, NameHash.Of(worker.Name));
        if (refusal is not null)
            throw NoResponse(FailureKind.Leaving);
        await call.Done.Task.ConfigureAwait(false);
        return call.Accepted ?? throw NoResponse(FailureKind.NoRoute);

        static TransportException NoResponse(FailureKind kind) => new(new(kind, "it does not respond"));
    }

    /// <summary>Connects a worker to the oldest call for it, and serves the circuit until it ends.</summary>
    public async ValueTask AcceptAsync(Link link)
    {
        Pending? call = TakeOldestCall(link.Peer);
        if (call is null)
        {
            link.Refuse(RefusalReason.NotReady);
            return;
        }

        if (call.Link is null)
        {
            // The relay itself has called, so DialAsync gets the connection until it is disposed.
            Connect(link, endpoint.Name);
            TaskCompletionSource ended = new();
            call.Accepted = new RelayedDuplex(link.Duplex, NameOf(link), dispose: () => ended.TrySetResult());
            call.End();
            await ended.Task.ConfigureAwait(false);
            throw link.Abort(new(FailureKind.Closed, "the call has ended"));
        }

        Connect(link, NameOf(call.Link));
        Connect(call.Link, NameOf(link));
        await Circuit.RunAsync(link, call.Link).ConfigureAwait(false);
        call.End();
    }

    private Pending? TakeOldestCall(ulong calleeId)
    {
        lock (_lock)
        {
            if (_callees.GetValueOrDefault(calleeId)?.Calls is not [var oldest, ..] calls)
                return null;
            calls.RemoveAt(0);
            return oldest;
        }
    }

    /// <summary>Queues a call for a worker. Returns the reason if that is not possible.</summary>
    private RefusalReason? QueueCall(Pending call, ulong calleeId)
    {
        lock (_lock)
        {
            if (IsPeerRelay)
                _callees.TryAdd(calleeId, new() { Timeout = endpoint.Options.Timeout });
            if (!_callees.TryGetValue(calleeId, out Callee? callee))
                return RefusalReason.NotReady;
            if (!IsListening(callee))
                return HasHungUp(callee) ? RefusalReason.Leaving : RefusalReason.NotReady;
            call.Timer = StartTimer(callee.Timeout, () => Expire(callee, call));
            callee.Calls.Add(call);
            callee.Unannounced++;
            callee.Request?.Timer!.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
            return null;
        }
    }

    private void Connect(Link end, string other)
    {
        endpoint.Connections.Detach(end);
        end.Answer(new CircuitMessage(MessageType.Circuit, other));
        end.Watchdog.EndCall();
    }

    private string NameOf(Link link) => link.Duplex.Identity ?? endpoint.NameOf(link.Peer);

    /// <summary>Returns true if a worker would hear of a call. At a relay, it must keep asking for its calls.</summary>
    private bool IsListening(Callee callee)
    {
        if (IsPeerRelay)
            return true;
        return !callee.Link!.HasEnded && endpoint.Now < callee.AskedAt + callee.Timeout;
    }

    /// <summary>Returns true if a worker has closed its connection while it was asking regularly, as it does when it exits.</summary>
    /// <remarks>
    /// After an outage, a worker's last request arrives together with the end of the connection. That is no exit. A worker also closes
    /// it if a congested relay responds too late, but then connects again within its timeout.
    /// </remarks>
    private bool HasHungUp(Callee callee)
    {
        if (!callee.WasSteady || !callee.Link!.HasEnded)
            return false;
        TimeSpan hungUpAt = callee.Link.Record!.HungUpAt;
        return hungUpAt >= callee.AskedAt && endpoint.Now >= hungUpAt + callee.Timeout;
    }

    private ITimer StartTimer(TimeSpan time, Action action) =>
        endpoint.Time.CreateTimer(_ => action(), state: null, time, Timeout.InfiniteTimeSpan);

    private void Announce(Callee callee, Pending request)
    {
        uint calls;
        lock (_lock)
        {
            // A call may have started the timer again while it was firing.
            if (request.IsAnswered)
                return;
            request.IsAnswered = true;
            calls = callee.Unannounced;
            callee.Unannounced = 0;
            if (callee.Request == request)
                callee.Request = null;
        }

        int? completedBy = admission!.End?.Rank;
        int? suspendedBy = completedBy is null ? admission.SuspendedBy : null;
        ulong endedBy = (completedBy ?? suspendedBy) is { } rank ? NameHash.Of(WorkerNames.NameOf(rank)) : 0;
        ModelOffer? saved = admission.Saved();
        bool isSavedBest = saved?.Supersedes(Furthest?.Offer ?? default) is true;
        var answer = new Calls(calls, endedBy, saved, IsSuspended: suspendedBy is not null);
        request.Link!.Answer(answer with { IsSavedBest = isSavedBest, FirstCopy = admission.FirstCopy() });
        request.End();
    }

    private void Expire(Callee callee, Pending call)
    {
        lock (_lock)
        {
            if (!callee.Calls.Remove(call))
                return;
            callee.Unannounced = Math.Min(callee.Unannounced, (uint)callee.Calls.Count);
        }

        call.Link?.Refuse(RefusalReason.NotReady);
        call.End();
    }

    /// <summary>A request whose answer comes later. A call of the relay itself has no link.</summary>
    private sealed class Pending(Link? link)
    {
        public Link? Link => link;

        /// <summary>The connection with which the worker has accepted a call of the relay itself.</summary>
        public IDuplex? Accepted { get; set; }

        public TaskCompletionSource Done { get; } = new();

        public ITimer? Timer { get; set; }

        public bool IsAnswered { get; set; }

        /// <summary>Lets the connection receive again. That continues on the calling thread, and may block it.</summary>
        public void End()
        {
            Timer!.Dispose();
            Done.SetResult();
        }
    }

    /// <summary>The state of one worker.</summary>
    private sealed class Callee
    {
        /// <summary>The connection on which the worker asks for its calls, and its pending request.</summary>
        public Link? Link { get; set; }

        public Pending? Request { get; set; }

        public TimeSpan AskedAt { get; set; }

        /// <summary>The worker's timeout, so that a relay needs no settings.</summary>
        public TimeSpan Timeout { get; set; }

        public ModelOffer Offer { get; set; }

        /// <summary>Whether the last request has followed the one before without a break.</summary>
        public bool WasSteady { get; set; }

        /// <summary>The calls that wait for the worker to accept them, the oldest first.</summary>
        public List<Pending> Calls { get; } = [];

        /// <summary>The number of calls that the worker has not been told about yet.</summary>
        public uint Unannounced { get; set; }
    }
}
