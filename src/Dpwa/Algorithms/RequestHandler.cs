using System.Text;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>Answers the questions of peers and tools. It never waits for training, and training never waits for it.</summary>
internal sealed class RequestHandler(Worker worker)
{
    private static readonly ulong Operator = MessageHeader.IdOf(DpwaNode.Operator);

    /// <summary>The numbers of the snapshots that are being sent, one for each receiver.</summary>
    private readonly List<ulong> _serving = [];

    public ValueTask AnswerAsync(Link link)
    {
        MessageHeader question = link.Theirs;
        if (WhyNot(question) is { } reason)
            return Refuse(link, reason);
        return question.Type switch
        {
            MessageType.Offer => worker.Method!.AnswerAsync(link),
            MessageType.Fetch => ServeAsync(link, question),
            MessageType.MapRequest => MemorySharing.AnswerAsync(worker, link),
            MessageType.Ping => link.AnswerAsync(worker.Message(MessageType.Pong, link.Peer), Encoding.UTF8.GetBytes(worker.Name)),
            MessageType.LayoutRequest => link.AnswerAsync(worker.Message(MessageType.Layout, link.Peer), worker.Layout!.Encode()),
            MessageType.StatusRequest => link.AnswerAsync(worker.Message(MessageType.Status, link.Peer), worker.Status(question)),
            MessageType.MergeRequest when worker.Merge is { } merge && merge.TryJoin(question) => merge.AnswerAsync(link),
            _ => Refuse(link, RefusalReason.NotReady),
        };
    }

    /// <summary>Returns why a question is refused, or null.</summary>
    private RefusalReason? WhyNot(in MessageHeader question)
    {
        bool isTools = question.Type is MessageType.Ping or MessageType.StatusRequest;
        if (question.Cluster != worker.Cluster)
            return RefusalReason.OtherCluster;
        if (question.Receiver != 0 && question.Receiver != worker.Id)
            return RefusalReason.OtherNode;
        if (isTools)
            return null;
        if (question.Sender == Operator && worker.Peers.Find(Operator) is null)
            return RefusalReason.Unsupported;
        if (worker.IsClosing)
            return RefusalReason.Leaving;
        if (worker.Lineage.IsApartFrom(question.Lineage))
            return WhyApart(question);
        if (worker.Layout is not { } layout || worker.Method is null)
            return RefusalReason.NotReady;
        if (question.Type == MessageType.LayoutRequest)
            return null;
        if (question.Fingerprint != layout.Fingerprint)
            return RefusalReason.OtherModel;

        // If workers find each other at run time, a stranger is soon known.
        if (question.Type != MessageType.Fetch && worker.Peers.Find(question.Sender) is null)
            return worker.Options.Members is null ? RefusalReason.OtherCluster : RefusalReason.Busy;

        // The merge itself names the snapshot that it fetches, and a straggler of the same training may still pull.
        bool isStranger = question.Lineage.IsNew || question.Lineage != worker.Lineage;
        if (question is { Type: MessageType.Fetch, Wanted: 0 } && worker.IsFinal && isStranger)
            return RefusalReason.Ended;
        if (question.Type != MessageType.Offer)
            return null;
        return question.Flags != (uint)worker.Options.Exchange ? RefusalReason.Unsupported : worker.IsFinal ? RefusalReason.Busy : null;
    }

    /// <summary>Sends the newest parameters, or those that the question names if they are still the newest.</summary>
    private async ValueTask ServeAsync(Link link, MessageHeader question)
    {
        using Snapshot? snapshot = TryBeginToServe(question, out RefusalReason reason);
        if (snapshot is null)
        {
            link.Refuse(reason);
            return;
        }

        try
        {
            ModelRange range = snapshot.Layout.Range(question.WithOptimizerState);
            link.Answer(worker.Message(MessageType.Snapshot, link.Peer, snapshot) with { BodyLength = (ulong)range.Length });
            await link.Transfer.CopyAsync(snapshot, take: null, range).ConfigureAwait(false);
        }
        finally
        {
            lock (worker.Gate)
                _serving.Remove(snapshot.Sequence);
        }
    }

    private Snapshot? TryBeginToServe(in MessageHeader question, out RefusalReason reason)
    {
        lock (worker.Gate)
        {
            Snapshot? newest = worker.Newest;
            reason = newest is null || (question.Wanted != 0 && question.Wanted != newest.Sequence) ? RefusalReason.NotReady
                : question.HasSeen(worker.Incarnation, newest.Sequence) ? RefusalReason.NothingNewer
                : !MayServe(newest.Sequence) ? RefusalReason.Busy
                : RefusalReason.None;
            if (reason != RefusalReason.None)
                return null;
            _serving.Add(newest!.Sequence);
            return newest.Lease();
        }
    }

    /// <summary>
    /// Whether another peer may receive a snapshot. Slow receivers must not hold the memory that exchanges need for the next state.
    /// </summary>
    private bool MayServe(ulong snapshot)
    {
        const int maxHeld = 2;
        return _serving.Count < worker.Options.MaxServes
            && (worker.Options.Exchange == ExchangeKind.Pull || _serving.Contains(snapshot) || _serving.Distinct().Count() < maxHeld);
    }

    /// <summary>
    /// The answer to a worker whose program trains an earlier or a later model. For an earlier one, this worker has left.
    /// </summary>
    private RefusalReason WhyApart(in MessageHeader question)
    {
        string peer = worker.NameOf(question.Sender);
        worker.Log.Visible.Once("other training", peer)?.OtherTraining(peer);
        return question.Lineage.Number < worker.Lineage.Number ? RefusalReason.Leaving : RefusalReason.NotReady;
    }

    private static ValueTask Refuse(Link link, RefusalReason reason)
    {
        link.Refuse(reason);
        return default;
    }
}
