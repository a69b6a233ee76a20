using System.Runtime.CompilerServices;
using Dpwa.Exchange.Peers;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa.Exchange;

/// <summary>
/// The connections to peers. A peer to which nobody can connect takes full part: the others ask it on the connection that it has
/// opened.
/// </summary>
/// <param name="worker">This worker.</param>
/// <param name="answers">Answers the questions of peers.</param>
internal sealed class Connections(WorkerContext worker, Answers answers)
{
    private const int ManyPeers = 50;

    private readonly HashSet<Link> _all = [];
    private readonly LinkedList<Link> _mine = [];
    private readonly Admission _admission = new(worker);
    private readonly Dictionary<ulong, Link> _byPeer = [];
    private Func<Link, ValueTask>? _answer;

    /// <summary>Asks a peer. The caller disposes the answer when the conversation is over.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Answer> AskAsync(PeerRecord peer, MessageHeader question)
    {
        try
        {
            Link? link = await ReachAsync(peer, question).ConfigureAwait(false);
            return link is null ? new(null, new(FailureKind.Busy, $"{worker.Describe(peer.Id)} is asking this worker"))
                : link.Theirs.Type == MessageType.Refusal ? new(link, Refusals.Explain(worker, link.Theirs, peer.Id))
                : new(link, default);
        }
        catch (TransportException e)
        {
            return new(null, e.Failure) { Cause = e.InnerException };
        }
    }

    /// <summary>
    /// Asks on an open connection, or else on a new one, and returns it with the answer. Returns null if this worker wants an exchange and
    /// the peer is asking it at the same moment.
    /// </summary>
    /// <exception cref="TransportException">The peer cannot be reached, or has not answered.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Link?> ReachAsync(PeerRecord peer, MessageHeader question)
    {
        TimeSpan patience = peer.Pace.Answer(worker.Options.Timeout), asked = worker.Now;

        // Whoever is asked for an exchange takes part in that one instead.
        bool insists = question.Type != MessageType.Offer;
        bool isOfExchange = question.Type is MessageType.Offer or MessageType.MapRequest;
        Link? link = Find(peer, isSwap: isOfExchange && worker.Options.Exchange == ExchangeKind.Swap);
        bool mayBeForgotten = link is { IsUsed: true } && asked - link.LastUsed >= worker.Options.Timeout;
        try
        {
            if (link is not null && await link.AskAsync(question, patience, insists).ConfigureAwait(false))
                return Answered(link, peer, question, asked);
            if (link is { HasEnded: false })
                return null;
        }
        catch (TransportException e)
            when (!worker.IsClosing
                && ((link!.IsUsed && e.Failure.Kind is FailureKind.Broken or FailureKind.Closed)
                    || (mayBeForgotten && e.Failure.Kind == FailureKind.TimedOut)))
        {
            // The peer was restarted, or a firewall has forgotten the connection while it was idle, and may drop all packets.
        }

        try
        {
            link = await ConnectAsync(peer.Id).ConfigureAwait(false);
            peer.IsUnreachable = false;
        }
        catch (TransportException e) when (e.Failure.Kind is FailureKind.Unreachable or FailureKind.ConnectTimedOut)
        {
            peer.IsUnreachable = true;
            link = Find(peer.Id);
            if (link is null)
                throw;
        }

        if (worker.IsClosing)
            throw new TransportException(new(FailureKind.Leaving, "nobody waits for the answer any more"));
        asked = worker.Now;
        if (await link.AskAsync(question, patience, insists).ConfigureAwait(false))
            return Answered(link, peer, question, asked);
        return link.HasEnded
            ? throw new TransportException(new(FailureKind.Closed, $"{worker.Describe(peer.Id)} closed the connection at once"))
            : null;
    }

    /// <exception cref="TransportException">The answer does not fit the question.</exception>
    private Link Answered(Link link, PeerRecord peer, in MessageHeader question, TimeSpan asked)
    {
        if (Check(question, link.Theirs, peer.Id) is { Text: not null } fault)
        {
            link.Abort();
            link.Release();
            throw new TransportException(fault);
        }

        worker.Heard(link.Theirs);
        lock (worker.Gate)
        {
            peer.AnsweredAt = worker.Now;
            peer.Pace.Answered(worker.Now - asked);
        }

        return link;
    }

    private Failure Check(in MessageHeader question, in MessageHeader answer, ulong peer)
    {
        if (answer.Cluster != question.Cluster)
            return new(FailureKind.OtherCluster, $"{worker.Describe(peer)} belongs to another cluster");
        if (question.Receiver != 0 && answer.Sender != peer)
            return new(FailureKind.OtherNode, $"another worker answers at the address of {worker.Describe(peer)}");
        return answer.Request == question.Request && answer.Type.Answers(question.Type)
            ? default
            : new(FailureKind.Protocol, $"{worker.Describe(peer)} sent an unexpected answer");
    }

    /// <summary>
    /// Returns an open connection on which to ask a peer, or null. If both ask at the same moment, only one of them is answered, so
    /// each asks on its own connection if it can. Two workers that swap need only one.
    /// </summary>
    private Link? Find(PeerRecord peer, bool isSwap) =>
        Find(peer.Id) is { } link && (link.IsMine || peer.IsUnreachable || isSwap) ? link : null;

    /// <summary>Returns an open connection on which to ask a peer for an exchange, or null.</summary>
    public Link? Find(PeerRecord peer) => Find(peer, isSwap: worker.Options.Exchange == ExchangeKind.Swap);

    /// <summary>Serves a connection that a peer has opened.</summary>
    public ValueTask AcceptedAsync(IDuplex duplex)
    {
        var link = new Link(duplex, worker);
        Link? tooMany;
        lock (worker.Gate)
            tooMany = _admission.Add(link);
        tooMany?.Abort();
        return ServeAsync(link);
    }

    /// <summary>Answers a question. From now on, this worker can ask the peer on the same connection, too.</summary>
    private ValueTask AnswerAsync(Link link)
    {
        worker.Heard(link.Theirs);
        Link? tooMany;
        lock (worker.Gate)
        {
            ulong sender = link.Theirs.Sender;
            if (link.Peer != sender)
                Forget(link);
            link.Peer = sender;

            // A person may have the certificate of a worker, but no incarnation.
            bool isPeer = link.Theirs.Incarnation != 0 && worker.Peers.Find(sender) is not null;
            if (isPeer && _byPeer.GetValueOrDefault(sender) is not { HasEnded: false })
                _byPeer[sender] = link;
            tooMany = _admission.Used(link);
        }

        if (tooMany == link)
            link.Abort();
        else
            tooMany?.EndIfFree();
        return answers.AnswerAsync(link);
    }

    /// <summary>
    /// Tells the peers that this worker shuts down, and ends the connections. Returns false if something is under way on one: call it again
    /// then.
    /// </summary>
    public bool TryClose()
    {
        Link[] all;
        lock (worker.Gate)
            all = [.. _all];
        bool areClosed = true;
        foreach (Link link in all)
            areClosed &= link.TrySayGoodbye(worker.Message(MessageType.Goodbye, link.Peer));
        return areClosed;
    }

    /// <summary>Ends the connections on which something is under way.</summary>
    public void AbortBusy()
    {
        Link[] busy;
        lock (worker.Gate)
            busy = [.. _all.Where(link => !link.IsFree)];
        foreach (Link link in busy)
            link.Abort();
    }

    /// <summary>Ends the connection to a peer that has been removed or has moved.</summary>
    public void Drop(ulong peer) => Find(peer)?.Abort();

    private Link? Find(ulong peer)
    {
        lock (worker.Gate)
            return _byPeer.GetValueOrDefault(peer) is { HasEnded: false } link ? link : null;
    }

    /// <summary>Opens a connection. The caller then continues on its thread.</summary>
    private Task<Link> ConnectAsync(ulong peer)
    {
        var opened = new TaskCompletionSource<Link>();
        worker.Host.Run(async () =>
        {
            Link link;
            try
            {
                DpwaNode node = worker.Peers.Find(peer)
                    ?? throw new TransportException(new(FailureKind.Unreachable, "the peer was removed"));
                IDuplex duplex = await worker.Host.ConnectAsync(node).ConfigureAwait(false);
                link = new Link(duplex, worker, peer);
            }
            catch (Exception e)
            {
                // Whatever it is, somebody waits for the connection.
                worker.LetTrainerLeave();
                opened.SetException(e as TransportException ?? new TransportException(worker.Unexpected(e)));
                return;
            }

            Link? oldest = Keep(link);
            oldest?.EndIfFree();
            worker.LetTrainerLeave();
            opened.SetResult(link);
            await ServeAsync(link).ConfigureAwait(false);
        });
        return opened.Task;
    }

    /// <summary>
    /// The number of connections that this worker keeps open for the next exchange. In a large cluster, it rarely meets the same random
    /// peer again, and to connect takes less time than to exchange.
    /// </summary>
    private int MostKept => worker.Peers.Count > ManyPeers && worker.Options is { Topology: Topology.Random, Rule: null } ? 1 : 8;

    /// <summary>Keeps a new connection. Returns the one that must end for it, or null.</summary>
    private Link? Keep(Link link)
    {
        lock (worker.Gate)
        {
            worker.Peers.Record(link.Peer)?.HasAccepted = true;
            _byPeer[link.Peer] = link;
            _mine.AddLast(link);

            // One that has just been opened is about to be used.
            if (_mine.Count <= MostKept || !_mine.First!.Value.IsUsed)
                return null;
            Link oldest = _mine.First.Value;
            _mine.RemoveFirst();
            return oldest;
        }
    }

    private async ValueTask ServeAsync(Link link)
    {
        lock (worker.Gate)
            _all.Add(link);
        Failure failure;
        using (link)
            failure = await link.ServeAsync(_answer ??= AnswerAsync).ConfigureAwait(false);
        lock (worker.Gate)
        {
            _all.Remove(link);
            _mine.Remove(link);
            _admission.Remove(link);
            Forget(link);
        }

        if (!link.IsFailureKnown && (failure.IsBadPayload || failure.Kind is FailureKind.TimedOut or FailureKind.NotAuthenticated))
            Rejected(link, failure);
        if (failure.Kind == FailureKind.Leaving)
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
        bool isNews;
        lock (worker.Gate)
        {
            // If the peer has already been restarted, this goodbye is an old one.
            PeerRecord? record = worker.Peers.Record(link.Peer);
            isNews = record is { Left: false } && (record.Incarnation == 0 || record.Incarnation == link.Theirs.Incarnation);
            if (isNews)
                record!.SaidGoodbye(worker.Now, worker.Random);
        }

        if (isNews)
            worker.Log.PeerLeft(worker.NameOf(link.Peer));
    }

    private void Forget(Link link)
    {
        if (_byPeer.GetValueOrDefault(link.Peer) == link)
            _byPeer.Remove(link.Peer);
    }
}

/// <summary>The answer of a peer, on a connection that the two then use for their conversation.</summary>
/// <param name="Link">The connection; null if there is no answer.</param>
/// <param name="Failure">Why the peer does not agree, or has not answered; no text if it agrees.</param>
internal readonly record struct Answer(Link? Link, Failure Failure) : IDisposable
{
    /// <summary>The exception of the system behind the failure, if any.</summary>
    public Exception? Cause { get; init; }

    /// <summary>Ends the conversation.</summary>
    public void Dispose() => Link?.Release();
}
