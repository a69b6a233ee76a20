using Dpwa.Configuration;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>A connected worker, its timeout and its model.</summary>
internal sealed record Supplier(string Name, TimeSpan Timeout, ModelOffer Offer);

/// <summary>
/// Pairs the connections of a relay. A worker opens one and <i>calls</i> a peer. The peer, which always has a request for its calls
/// pending, hears of it, and opens a connection to <i>accept</i> it. The two then become a <see cref="Circuit"/>.
/// </summary>
internal sealed class CircuitBroker(RpcEndpoint endpoint, Admission? admission)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, Line> _lines = [];

    /// <summary>The names of the workers that are connected.</summary>
    public string[] Connected
    {
        get
        {
            lock (_lock)
                return [.. _lines.Where(line => IsOpen(line.Value)).Select(line => endpoint.NameOf(line.Key))];
        }
    }

    /// <summary>The connected worker whose model is furthest; null if none has one.</summary>
    public Supplier? Furthest
    {
        get
        {
            Supplier? best = null;
            lock (_lock)
            {
                foreach ((ulong id, Line line) in _lines)
                {
                    if (IsOpen(line) && line.Offer.Supersedes(best?.Offer ?? default))
                        best = new(endpoint.NameOf(id), line.Timeout, line.Offer);
                }
            }

            return best;
        }
    }

    /// <summary>A <see cref="PeerRelay"/> admits no workers, and tells the peer of a call itself.</summary>
    private bool IsPeerRelay => admission is null;

    /// <summary>Returns the timeout of a worker; null if it has not asked for its calls yet.</summary>
    public TimeSpan? TimeoutOf(ulong worker)
    {
        lock (_lock)
            return _lines.GetValueOrDefault(worker)?.Timeout;
    }

    /// <summary>Answers a worker's request for its calls when there is one, or in time to show that the relay is alive.</summary>
    public ValueTask AnnounceCallsAsync(Link link)
    {
        Pending request;
        (TimeSpan timeout, ModelOffer offer) = CallsRequest.Read(link);
        link.Watchdog.EndCall();
        lock (_lock)
        {
            Line line = _lines.GetValueOrDefault(link.Peer) ?? (_lines[link.Peer] = new());
            bool isDue = line.Unannounced > 0 || line.Link != link;
            line.WasSteady = line.Link == link && IsOpen(line);
            line.Link = link;
            line.AskedAt = endpoint.Now;
            line.Timeout = timeout;
            line.Offer = offer;
            request = line.Request = new(link);
            request.Timer = After(isDue ? TimeSpan.Zero : 0.4 * line.Timeout, () => Announce(line, request));
        }

        return new(request.Done.Task);
    }

    /// <summary>Holds a worker's connection until the peer that it calls has accepted, and their circuit has ended.</summary>
    public ValueTask CallAsync(Link link, ulong callee)
    {
        var call = new Pending(link);
        link.Watchdog.EndCall();
        return Place(call, callee) is { } refusal ? link.RefuseAsync(refusal) : new(call.Done.Task);
    }

    /// <summary>Calls a worker for the relay itself.</summary>
    /// <exception cref="TransportException">The worker does not accept.</exception>
    public async ValueTask<IDuplex> DialAsync(Supplier worker)
    {
        var call = new Pending(link: null);
        RefusalReason? refusal = Place(call, NameHash.Of(worker.Name));
        if (refusal is null)
            await call.Done.Task.ConfigureAwait(false);
        return call.Accepted
            ?? throw new TransportException(new(refusal is null ? FailureKind.NoRoute : FailureKind.Leaving, "it does not respond"));
    }

    /// <summary>Connects a worker to the oldest call for it, and serves the circuit until it ends.</summary>
    public async ValueTask AcceptAsync(Link link)
    {
        Pending? call;
        lock (_lock)
        {
            List<Pending>? calls = _lines.GetValueOrDefault(link.Peer)?.Calls;
            if ((call = calls?.FirstOrDefault()) is not null)
                calls!.Remove(call);
        }

        if (call is null)
        {
            link.Refuse(RefusalReason.NotReady);
            return;
        }

        Connect(link, call.Link is null ? endpoint.Name : NameOf(call.Link));
        if (call.Link is null)
        {
            TaskCompletionSource ended = new();
            call.Accepted = new RelayedDuplex(link.Duplex, NameOf(link), dispose: () => ended.TrySetResult());
            call.End();
            await ended.Task.ConfigureAwait(false);
            throw link.Abort(new(FailureKind.Closed, "the call has ended"));
        }

        Connect(call.Link, NameOf(link));
        await Circuit.RunAsync(link, call.Link).ConfigureAwait(false);
        call.End();
    }

    /// <summary>Queues a call for a worker. Returns the reason if that is not possible.</summary>
    private RefusalReason? Place(Pending call, ulong callee)
    {
        lock (_lock)
        {
            if (IsPeerRelay)
                _lines.TryAdd(callee, new() { Timeout = endpoint.Options.Timeout });
            if (!_lines.TryGetValue(callee, out Line? line) || !IsOpen(line))
                return line is not null && HasHungUp(line) ? RefusalReason.Leaving : RefusalReason.NotReady;
            call.Timer = After(line.Timeout, () => Expire(line, call));
            line.Calls.Add(call);
            line.Unannounced++;
            line.Request?.Timer!.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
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

    private bool IsOpen(Line line) => IsPeerRelay || (!line.Link!.HasEnded && endpoint.Now < line.AskedAt + line.Timeout);

    /// <summary>After an outage, a worker's last request arrives together with the end of the connection that it has given up.</summary>
    private static bool HasHungUp(Line line) =>
        line is { WasSteady: true, Link.HasEnded: true } && line.Link.Record!.HungUpAt >= line.AskedAt;

    private ITimer After(TimeSpan time, Action action) =>
        endpoint.Time.CreateTimer(_ => action(), state: null, time, Timeout.InfiniteTimeSpan);

    private void Announce(Line line, Pending request)
    {
        uint calls;
        lock (_lock)
        {
            // A call may have started the timer again while it was firing.
            if (request.IsAnswered)
                return;
            request.IsAnswered = true;
            calls = line.Unannounced;
            line.Unannounced = 0;
            line.Request = line.Request == request ? null : line.Request;
        }

        ulong completedBy = admission!.End?.Rank is { } rank ? NameHash.Of(WorkerNames.NameOf(rank)) : 0;
        request.Link!.Answer(new Calls(calls, completedBy, admission.Saved()));
        request.End();
    }

    private void Expire(Line line, Pending call)
    {
        lock (_lock)
        {
            if (!line.Calls.Remove(call))
                return;
            line.Unannounced = Math.Min(line.Unannounced, (uint)line.Calls.Count);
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
    private sealed class Line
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

        public List<Pending> Calls { get; } = [];

        public uint Unannounced { get; set; }
    }
}
