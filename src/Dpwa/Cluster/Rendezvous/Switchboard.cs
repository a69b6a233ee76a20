using Dpwa.Configuration;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>
/// Pairs the connections of a relay. A worker opens one and <i>calls</i> a peer. The peer, which always has a request for its calls
/// pending, hears of it, and opens a connection to <i>accept</i> it. The two then become a <see cref="Circuit"/>.
/// </summary>
internal sealed class Switchboard(RpcEndpoint endpoint, Admission admission)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, Line> _lines = [];

    /// <summary>The bytes that the circuits have forwarded.</summary>
    public long BytesForwarded => endpoint.Upload.PayloadBytes;

    /// <summary>The names of the workers that are connected.</summary>
    public string[] Connected
    {
        get
        {
            lock (_lock)
                return [.. _lines.Where(line => IsOpen(line.Value)).Select(line => endpoint.NameOf(line.Key))];
        }
    }

    /// <summary>Answers a worker's request for its calls when there is one, or in time to show that the relay is alive.</summary>
    public ValueTask AnnounceCallsAsync(Link link)
    {
        Pending request;
        TimeSpan timeout = CallsRequest.Read(link).Timeout;
        link.Watchdog.EndCall();
        lock (_lock)
        {
            Line line = _lines.GetValueOrDefault(link.Peer) ?? (_lines[link.Peer] = new());
            line.WasSteady = line.Link == link && IsOpen(line);
            line.Link = link;
            line.AskedAt = endpoint.Now;
            line.Timeout = timeout;
            request = line.Request = new(link);
            request.Timer = After(line.Unannounced > 0 ? TimeSpan.Zero : 0.4 * line.Timeout, () => Announce(line, request));
        }

        return new(request.Done.Task);
    }

    /// <summary>Holds a worker's connection until the peer that it calls has accepted, and their circuit has ended.</summary>
    public ValueTask CallAsync(Link link, ulong callee)
    {
        var call = new Pending(link);
        RefusalReason refusal;
        link.Watchdog.EndCall();
        lock (_lock)
        {
            Line? line = _lines.GetValueOrDefault(callee);
            refusal = line is not null && IsOpen(line) ? RefusalReason.None
                : line is not null && HasHungUp(line) ? RefusalReason.Leaving
                : RefusalReason.NotReady;
            if (refusal == RefusalReason.None)
            {
                call.Timer = After(line!.Timeout, () => Expire(line, call));
                line.Calls.Add(call);
                line.Unannounced++;
                line.Request?.Timer!.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
            }
        }

        return refusal == RefusalReason.None ? new(call.Done.Task) : link.RefuseAsync(refusal);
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

        foreach ((Link end, Link other) in new[] { (link, call.Link), (call.Link, link) })
        {
            endpoint.Connections.Detach(end);
            end.Answer(new CircuitMessage(MessageType.Circuit, other.Peer));
        }

        await Circuit.RunAsync(link, call.Link).ConfigureAwait(false);
        call.End();
    }

    private bool IsOpen(Line line) => !line.Link!.HasEnded && endpoint.Now < line.AskedAt + line.Timeout;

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

        ulong completedBy = admission.End?.Rank is { } rank ? NameHash.Of(WorkerNames.NameOf(rank)) : 0;
        request.Link.Answer(new Calls(calls, completedBy));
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

        call.Link.Refuse(RefusalReason.NotReady);
        call.End();
    }

    /// <summary>A request whose answer comes later.</summary>
    private sealed class Pending(Link link)
    {
        public Link Link => link;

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

        /// <summary>Whether the last request has followed the one before without a break.</summary>
        public bool WasSteady { get; set; }

        public List<Pending> Calls { get; } = [];

        public uint Unannounced { get; set; }
    }
}
