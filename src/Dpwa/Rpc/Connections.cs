using System.Runtime.CompilerServices;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>
/// The connections to peers. A peer behind a firewall takes full part: the others send their requests on the connection that it has opened.
/// </summary>
internal sealed class Connections(RpcEndpoint worker)
{
    /// <summary>The maximum number of connections that are opened in the background. Each blocks a thread.</summary>
    public const int MaxConnecting = 16;

    private readonly ConnectionLimits _limits = new(worker);
    private readonly Dictionary<ulong, Link> _byPeer = [];
    private Func<Link, ValueTask>? _answer;

    /// <summary>The peers of the kept connections, the newest first. The caller holds <see cref="RpcEndpoint.Gate"/>.</summary>
    public IEnumerable<PeerRecord> Kept => _limits.Kept.Select(link => worker.Peers.Record(link.Peer)).OfType<PeerRecord>();

    /// <summary>
    /// Sends a request on an open connection, or else on a new one. The caller disposes the response to end the call.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<ResponseLease> AskAsync(PeerRecord peer, MessageHeader request)
    {
        TimeSpan timeout = peer.Estimate.ResponseTimeout(worker.Options.Timeout), asked = worker.Now;
        Link? link = Find(peer, isForExchange: request.Type is MessageType.Offer or MessageType.MapRequest);
        if (link is not null)
        {
            TimeSpan idle = asked - link.LastUsed;
            await link.AskAsync(request, timeout).ConfigureAwait(false);
            if (!WasStale(link, idle) || worker.IsClosing)
                return ResponseOn(link, peer, request, asked);
        }

        try
        {
            link = await ConnectAsync(peer).ConfigureAwait(false);
        }
        catch (TransportException e)
        {
            // Perhaps only the peer can connect, and has done so.
            bool isUnreachable = e.Failure.Kind is FailureKind.Unreachable or FailureKind.ConnectTimedOut;
            peer.IsUnreachable |= isUnreachable;
            link = isUnreachable ? Find(peer.Id) : null;
            if (link is null)
                return new(null, e.Failure, e.InnerException);
        }

        if (worker.IsClosing)
            return new(null, new(FailureKind.Leaving, "nobody waits for the answer any more"));
        asked = worker.Now;
        await link.AskAsync(request, timeout).ConfigureAwait(false);
        return ResponseOn(link, peer, request, asked);
    }

    /// <summary>
    /// Returns true if a request has failed because its connection was stale: the peer was restarted, or a firewall has dropped the state
    /// of the idle connection.
    /// </summary>
    private bool WasStale(Link link, TimeSpan idle) => link.HasEnded && link.Error?.Failure.Kind switch
    {
        null => true,
        FailureKind.Broken or FailureKind.Closed => link.IsUsed,
        FailureKind.TimedOut => link.IsUsed && idle >= worker.Options.Timeout,
        _ => false,
    };

    /// <summary>Returns the validated response to a request, or the failure.</summary>
    private ResponseLease ResponseOn(Link link, PeerRecord peer, in MessageHeader request, TimeSpan asked)
    {
        if (link.HasEnded)
            return new(null, link.Error?.Failure ?? new(FailureKind.Closed, $"{link.PeerName} closed the connection"));
        if (!link.HasAnswer)
            return new(null, link.Busy);
        if (MessageChecks.OfAnswer(link, request) is { Text: not null } fault)
        {
            link.Abort();
            link.Release();
            return new(null, fault);
        }

        link.Record = worker.MessageReceived(link.Theirs);
        lock (worker.Gate)
        {
            peer.AnsweredAt = worker.Now;
            peer.Estimate.Answered(peer.AnsweredAt - asked);
        }

        return new(link, link.Theirs.Type == MessageType.Refusal ? MessageChecks.OfRefusal(link, link.Theirs.Reason) : default);
    }

    /// <summary>
    /// Returns an open connection on which to ask a peer, or null. If both ask at the same moment, only one of them is answered, so
    /// each asks on its own connection if it can. Two workers that swap need only one.
    /// </summary>
    public Link? Find(PeerRecord peer, bool isForExchange = true)
    {
        bool isSwap = isForExchange && worker.Options.Exchange == ExchangeKind.Swap;
        return Find(peer.Id) is { } link && (link.IsMine || peer.IsUnreachable || isSwap) ? link : null;
    }

    /// <summary>Serves a connection that a peer has opened.</summary>
    public async ValueTask AcceptedAsync(IDuplex duplex)
    {
        var link = new Link(duplex, worker);
        Link? evicted;
        lock (worker.Gate)
            evicted = _limits.Accepted(link);
        evicted?.Abort();
        if (evicted != link)
            await link.ServeAsync(_answer ??= AnswerAsync).ConfigureAwait(false);
        Ended(link);
    }

    /// <summary>Answers a request. From now on, this worker can ask the peer on the same connection, too.</summary>
    private ValueTask AnswerAsync(Link link)
    {
        if (worker.Misdirected(link.Theirs) is { } reason)
        {
            link.Refuse(reason);
            return default;
        }

        link.Record = worker.MessageReceived(link.Theirs);
        Link? evicted;
        lock (worker.Gate)
        {
            ulong sender = link.Theirs.Sender;
            if (link.Peer != sender)
                Forget(link);
            link.Peer = sender;
            if (link.Record is not null && _byPeer.GetValueOrDefault(sender) is not { HasEnded: false })
                _byPeer[sender] = link;
            evicted = _limits.Used(link);
        }

        if (evicted == link)
            link.Abort();
        else
            evicted?.Retire();
        return worker.AnswerAsync(link);
    }

    /// <summary>
    /// Tells the peers that this worker shuts down, and ends the connections. Returns false if a call is still in progress; call it again
    /// then.
    /// </summary>
    public bool TryClose()
    {
        bool areClosed = true;
        foreach (Link link in All())
            areClosed &= link.TrySayGoodbye();
        return areClosed;
    }

    /// <summary>Aborts the connections with a call in progress.</summary>
    public void AbortBusy()
    {
        foreach (Link link in All().Where(link => !link.IsFree))
            link.Abort();
    }

    /// <summary>
    /// Ends this worker's connection to a peer after a swap, if it would only hold a thread on both sides. Other exchanges go one way, so
    /// the peer may need the connection for the other.
    /// </summary>
    public void Finished(PeerRecord peer)
    {
        if (worker.Options.Exchange == ExchangeKind.Swap && _limits.RarelyMeetsAgain && Find(peer.Id) is { IsMine: true } link)
            link.Retire();
    }

    /// <summary>Ends the connection to a peer that has been removed or has moved.</summary>
    public void Drop(ulong peer) => Find(peer)?.Abort();

    public Link[] All()
    {
        lock (worker.Gate)
            return _limits.All;
    }

    private Link? Find(ulong peer)
    {
        lock (worker.Gate)
            return _byPeer.GetValueOrDefault(peer) is { HasEnded: false } link ? link : null;
    }

    /// <summary>Opens a connection. The caller then continues on its thread.</summary>
    /// <exception cref="TransportException">The peer cannot be reached.</exception>
    private ValueTask<Link> ConnectAsync(PeerRecord peer)
    {
        var opened = new TaskCompletionSource<Link>();
        ContinuationScope.BeforeWait(worker);
        worker.Host.Run(async () =>
        {
            Link link;
            try
            {
                worker.WaitUntilDispatched();
                DpwaNode node = worker.Peers.Find(peer.Id)
                    ?? throw new TransportException(new(FailureKind.Unreachable, "the peer was removed"));
                link = new Link(await worker.Host.ConnectAsync(node).ConfigureAwait(false), worker, peer.Id);
            }
            catch (Exception e)
            {
                // The caller waits for the connection, so every exception must reach it.
                using (new ContinuationScope(worker))
                    opened.SetException(e as TransportException ?? new(worker.Unexpected(e)));
                return;
            }

            Link? evicted;
            lock (worker.Gate)
            {
                (peer.HasAccepted, peer.IsUnreachable, _byPeer[peer.Id]) = (true, false, link);
                evicted = _limits.Opened(link);
            }

            evicted?.Retire();
            using (new ContinuationScope(worker))
                opened.SetResult(link);
            await link.ServeAsync(_answer ??= AnswerAsync).ConfigureAwait(false);
            Ended(link);
        });
        return new(opened.Task);
    }

    private void Ended(Link link)
    {
        link.Dispose();
        lock (worker.Gate)
        {
            _limits.Remove(link);
            Forget(link);
        }

        Failure failure = link.Error?.Failure ?? default;
        if (!link.IsFailureKnown && (failure.IsBadPayload || failure.Kind is FailureKind.TimedOut or FailureKind.NotAuthenticated))
            Rejected(link, failure);
        if (failure.Kind == FailureKind.Leaving && link.Theirs.Sender == link.Peer && worker.Misdirected(link.Theirs) is null)
            SaidGoodbye(link);
    }

    /// <summary>Reports a client that misbehaves. Each one is counted, but only the first of its kind is logged.</summary>
    private void Rejected(Link link, in Failure failure)
    {
        DpwaMeter.ClientRejected(worker.Name, failure.Kind.ToString());
        string client = worker.Peers.Find(link.Peer)?.Name ?? "a client";
        worker.Log.Once("rejected", $"{failure.Kind} {failure.Identity}")?.ClientRejected(client, failure.Kind, failure.Text);
    }

    private void SaidGoodbye(Link link)
    {
        bool isFirstNotice;
        lock (worker.Gate)
        {
            // If the peer has already been restarted, this goodbye is an old one.
            PeerRecord? record = worker.Peers.Record(link.Peer);
            bool isCurrent = record is not null && (record.Incarnation == 0 || record.Incarnation == link.Theirs.Incarnation);
            isFirstNotice = isCurrent && !record!.Left;
            if (isCurrent && link.IsMine)
                record!.SaidGoodbye(worker.Now, worker.Random);
            else if (isFirstNotice)
                record!.MayHaveSaidGoodbye(worker.Now, worker.Random, isStillConnected: Find(link.Peer) is not null);
        }

        if (!isFirstNotice)
            return;
        worker.Log.PeerLeft(worker.NameOf(link.Peer));
        if (link.Theirs.End != 0)
            worker.EndReceived(link.Theirs);
    }

    private void Forget(Link link)
    {
        if (_byPeer.GetValueOrDefault(link.Peer) == link)
            _byPeer.Remove(link.Peer);
    }
}

/// <summary>The response of a peer. Its holder owns the connection for the transfer that follows.</summary>
/// <param name="Link">The connection; null if there is no response.</param>
/// <param name="Failure">The refusal or the failure; without a text if the peer has accepted.</param>
/// <param name="Cause">The underlying exception, if any.</param>
internal readonly record struct ResponseLease(Link? Link, Failure Failure, Exception? Cause = null) : IDisposable
{
    /// <summary>Ends the call.</summary>
    public void Dispose() => Link?.Release();
}
