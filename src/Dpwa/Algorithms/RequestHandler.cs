using System.Text;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>Answers the requests of peers and tools. It never waits for training, and training never waits for it.</summary>
internal sealed class RequestHandler(Worker worker)
{
    private static readonly ulong Operator = MessageHeader.IdOf(DpwaNode.Operator);

    /// <summary>The numbers of the snapshots that are being sent, one for each receiver.</summary>
    private readonly List<ulong> _serving = [];

    private readonly StatusForwarding _forwarding = new(worker);

    public ValueTask AnswerAsync(Link link)
    {
        MessageHeader request = link.Theirs;
        if (RefusalFor(request) is { } reason)
            return Refuse(link, reason);
        return request.Type switch
        {
            MessageType.Offer => worker.Method!.AnswerAsync(link),
            MessageType.Fetch => ServeAsync(link, request),
            MessageType.MapRequest => MemorySharing.AnswerAsync(worker, link),
            MessageType.Ping => AnswerPingAsync(link),
            MessageType.LayoutRequest => link.AnswerAsync(worker.Message(MessageType.Layout, link.Peer), worker.Layout!.Encode()),
            MessageType.AddressRequest => worker.Discovery!.AnswerAsync(link),
            MessageType.PlaceRequest => worker.Discovery!.AdmitAsync(link),
            MessageType.StatusRequest when request.Subject != 0 => _forwarding.AnswerAsync(link),
            MessageType.StatusRequest => link.AnswerAsync(worker.Message(MessageType.Status, link.Peer), worker.Status(request)),
            MessageType.MergeRequest when worker.Merge is { } merge => merge.AnswerAsync(link),
            _ => Refuse(link, RefusalReason.NotReady),
        };
    }

    /// <summary>Returns the reason to refuse a request, or null.</summary>
    private RefusalReason? RefusalFor(in MessageHeader request)
    {
        if (request.Type is MessageType.Ping or MessageType.StatusRequest)
            return null;
        if (request.Type == MessageType.PlaceRequest)
            return worker.Discovery is null || worker.Options.ClusterKey is null ? RefusalReason.Unsupported : null;
        if (request.Sender == Operator && worker.Peers.Find(Operator) is null)
            return RefusalReason.Unsupported;
        if (worker.IsClosing)
            return RefusalReason.Leaving;
        if (request.Type == MessageType.AddressRequest)
            return worker.Discovery is null || worker.Peers.Find(request.Sender) is null ? RefusalReason.Unsupported : null;
        if (worker.Lineage.IsApartFrom(request.Lineage))
            return RefusalForOtherTraining(request);
        if (worker.Layout is not { } layout || worker.Method is null)
            return RefusalReason.NotReady;
        if (request.Type == MessageType.LayoutRequest)
            return null;
        if (request.Fingerprint != layout.Fingerprint)
            return RefusalReason.OtherModel;

        // If workers find each other at run time, an unknown sender soon becomes a peer.
        if (request.Type != MessageType.Fetch && worker.Peers.Find(request.Sender) is null)
            return worker.Options.Members is null ? RefusalReason.NotAMember : RefusalReason.Busy;

        // The merge itself names the snapshot that it fetches, and a straggler of the same training may still pull.
        bool isOtherLineage = request.Lineage.IsNew || request.Lineage != worker.Lineage;
        if (request is { Type: MessageType.Fetch, Wanted: 0 } && worker.HasStoppedExchanging && isOtherLineage)
            return RefusalReason.Ended;
        if (request.Type != MessageType.Offer)
            return null;
        return request.Flags != (uint)worker.Options.Exchange ? RefusalReason.Unsupported
            : worker.HasStoppedExchanging ? RefusalReason.Busy
            : null;
    }

    private ValueTask AnswerPingAsync(Link link)
    {
        // That ends a download. A tool may use the name of the worker that downloads.
        lock (worker.Gate)
            worker.Frozen.Release(link.Theirs.Incarnation == 0 ? 0 : link.Peer);
        return link.AnswerAsync(worker.Message(MessageType.Pong, link.Peer), Encoding.UTF8.GetBytes(worker.Name));
    }

    /// <summary>Sends the newest parameters, or those that the request names if they are still there: all of them, or a fragment.</summary>
    private async ValueTask ServeAsync(Link link, MessageHeader request)
    {
        using Snapshot? snapshot = TryBeginToServe(link, out RefusalReason reason);
        if (snapshot is null)
        {
            link.Refuse(reason);
            return;
        }

        (TimeSpan began, bool hasFailed) = (worker.Now, true);
        try
        {
            ModelRange range = RangeOf(request, snapshot)!.Value;
            if (request.Wanted != 0 && link.Record is not null)
                worker.Merge?.Served();
            link.Answer(worker.Message(MessageType.Snapshot, link.Peer, snapshot) with
            {
                BodyLength = (ulong)range.Length,
                WithOptimizerState = request.WithOptimizerState && snapshot.HasOptimizerState,
                Fragment = request.Fragment,
            });
            await link.Transfer.CopyAsync(snapshot, incoming: null, range).ConfigureAwait(false);
            hasFailed = false;
        }
        finally
        {
            lock (worker.Gate)
                _serving.Remove(snapshot.Sequence);

            // A download that succeeds may take all of the time.
            worker.SlowAskers.Answered(link, hasFailed ? worker.Now - began : TimeSpan.Zero, hasFailed);
        }
    }

    private Snapshot? TryBeginToServe(Link link, out RefusalReason reason)
    {
        ref readonly MessageHeader request = ref link.Theirs;
        lock (worker.Gate)
        {
            Snapshot? wanted = request.Wanted == 0 || request.Wanted == worker.Newest?.Sequence
                ? worker.Newest
                : worker.Frozen.Find(request.Wanted);
            bool isSeries = request.Fragment != default;
            reason = wanted is null ? RefusalReason.NotReady
                : RangeOf(request, wanted) is null ? RefusalReason.Unsupported
                : request.HasSeen(worker.Incarnation, wanted.Sequence) ? RefusalReason.NothingNewer
                : !MayServe(link, wanted.Sequence) || (isSeries && !worker.Frozen.TryKeep(request.Sender, wanted)) ? RefusalReason.Busy
                : RefusalReason.None;
            if (reason != RefusalReason.None)
                return null;

            // This worker trains on during a long copy. In separate lineages, the peer would then have to take over its model again.
            if (request is { Flags: 0, Sequence: 0 } && worker.Lineage.IsNew && worker.Peers.Find(request.Sender) is not null)
                worker.Clock.Found(request);
            _serving.Add(wanted!.Sequence);
            return wanted.Lease();
        }
    }

    private static ModelRange? RangeOf(in MessageHeader fetch, Snapshot snapshot) =>
        fetch.Fragment.In(snapshot.Layout, snapshot.Layout.Range(fetch.WithOptimizerState && snapshot.HasOptimizerState));

    /// <summary>
    /// Returns true if another peer may receive a snapshot. Slow receivers must not hold the memory that exchanges need for the next state.
    /// </summary>
    private bool MayServe(Link link, ulong snapshot)
    {
        const int maxHeld = 2;
        return _serving.Count < (worker.SlowAskers.Contains(link) ? 1 : worker.Options.MaxServes)
            && (worker.Options.Exchange == ExchangeKind.Pull || _serving.Contains(snapshot) || _serving.Distinct().Count() < maxHeld);
    }

    /// <summary>
    /// Returns the refusal for a worker whose program trains an earlier or a later model. For an earlier one, this worker has left.
    /// </summary>
    private RefusalReason RefusalForOtherTraining(in MessageHeader request)
    {
        string peer = worker.NameOf(request.Sender);
        worker.Log.Visible.Once("other training", peer)?.OtherTraining(peer);
        return request.Lineage.Number < worker.Lineage.Number ? RefusalReason.Leaving : RefusalReason.NotReady;
    }

    private static ValueTask Refuse(Link link, RefusalReason reason)
    {
        link.Refuse(reason);
        return default;
    }
}
