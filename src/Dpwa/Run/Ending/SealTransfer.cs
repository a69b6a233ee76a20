using Dpwa.Cluster.Membership;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Ending;

/// <summary>The response to a seal request. Its body is a <see cref="SealedModel"/>.</summary>
/// <param name="Sequence">The number of the snapshot that holds the model.</param>
internal readonly record struct SealMessage(ulong Sequence) : IMessage
{
    public MessageType Type => MessageType.Seal;

    public static SealMessage Read(Link link)
    {
        WireReader fields = link.TheirFields;
        return link.Valid(new SealMessage(fields.Fixed<ulong>()), fields);
    }

    public void Write(ref WireWriter writer) => writer.Fixed(Sequence);
}

/// <summary>
/// Distributes the final model: serves this worker's sealed model to peers, and downloads one with a greater seal from any
/// peer that has it.
/// </summary>
internal sealed class SealTransfer(
    RpcEndpoint endpoint, Heartbeats heartbeats, Replica replica, ModelTransfer transfer, ModelComparison comparison, SnapshotServer server)
{
    /// <summary>The number of downloads of one sealed model that may fail before this worker goes on without it.</summary>
    private const int MaxFailures = 8;

    /// <summary>The size in bytes up to which a model is sent to all peers at once.</summary>
    private const int SmallModel = 64 * 1024;

    private readonly Lock _lock = new();
    private readonly HashSet<Seal> _declined = [];
    private (Seal Seal, TimeSpan Since, int Failures) _attempts;
    private (ulong Peer, TimeSpan At) _turn;
    private volatile Holding? _held;

    /// <summary>The sealed model that is this worker's shared state; null if it has none.</summary>
    public SealedModel? Held => _held?.Model;

    /// <summary>Returns true if a sealed model is an outlier, or has not arrived in time; otherwise, false.</summary>
    public bool HasDeclined(Seal seal) => _declined.Contains(seal);

    /// <summary>Records that the shared state is a sealed model, and tells the peers.</summary>
    public void Hold(SealedModel model)
    {
        _held = new(model, replica.Newest?.Sequence ?? 0);
        heartbeats.Publish(self => self with { Stage = RunStage.Sealed, Seal = model.Seal, Saves = false });
    }

    /// <summary>Answers a peer that asks for the sealed model.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        Holding? held = _held;
        if (held is not null && TryGiveTurn(link.Peer, held.Model.Seal))
            return link.AnswerAsync(new SealMessage(held.Sequence), held.Model.Encode());
        link.Refuse(held is null ? RefusalReason.NotReady : RefusalReason.Busy);
        return default;
    }

    /// <summary>Tries once to fetch a sealed model from a holder that it can reach. Returns false if the caller should pause.</summary>
    public async ValueTask<bool> TryFetchAsync(Seal wanted)
    {
        RecordView record = heartbeats.View;
        if (_attempts.Seal != wanted || record.Live.Any(peer => peer.Seal == wanted && heartbeats.MayBeInOutage(peer.Id)))
            _attempts = (wanted, endpoint.Now, 0);
        else if (record.AnyIs(RunStage.Fetching))
            _attempts.Since = endpoint.Now;
        if (await ChooseHolderAsync(record, wanted).ConfigureAwait(false) is { } holder && await FetchAsync(holder).ConfigureAwait(false))
            return true;

        // Give up if no peer is downloading either, because then no new source will appear.
        if (_attempts.Failures >= MaxFailures || endpoint.Now > _attempts.Since + endpoint.Deadline)
        {
            _declined.Add(wanted);
            endpoint.Log.Visible.SealNotDelivered();
        }

        return false;
    }

    /// <summary>
    /// Serves one peer at a time. Concurrent downloads would share the uplink until all of them time out, and each
    /// completed download adds a source.
    /// </summary>
    private bool TryGiveTurn(ulong peer, Seal seal)
    {
        RecordView record = heartbeats.View;
        lock (_lock)
        {
            (ulong last, TimeSpan at) = _turn;
            bool isOver = last == 0 || record.IsGone(last) || record.Live.Any(entry => entry.Id == last && entry.Seal == seal)
                || (endpoint.Now > at + heartbeats.Interval && !server.Frozen.IsDownloading(last));
            if (!isOver && last != peer && replica.Layout.PayloadLength > SmallModel)
                return false;
            _turn = (peer, endpoint.Now);
            return true;
        }
    }

    private async ValueTask<PeerRecord?> ChooseHolderAsync(RecordView record, Seal wanted)
    {
        // The record of a large cluster omits most workers, so any connected peer that is not in it may have the model.
        IEnumerable<ulong> unknown = endpoint.Connections.All().Select(link => link.Peer).Except(record.All.Select(entry => entry.Id));
        IEnumerable<ulong> ids = record.Live.Where(peer => peer.Seal == wanted).Select(peer => peer.Id).Concat(unknown);
        PeerRecord[] holders = [.. ids.Select(endpoint.Peers.Record).OfType<PeerRecord>()];
        PeerRecord[] near = [.. holders.Where(peer => endpoint.Connections.IsConnected(peer.Id))];
        if (near.Length == 0 || !near.Any(peer => record.Live.Any(entry => entry.Id == peer.Id)))
        {
            PeerRecord[] far = [.. holders.Except(near).OrderBy(_ => endpoint.Peers.NextRandom()).Take(2)];
            near = [.. near, .. await Reachability.AmongAsync(endpoint, far).ConfigureAwait(false)];
        }

        return near.Length == 0 ? null : near[endpoint.Peers.NextRandom(near.Length)];
    }

    private async ValueTask<bool> FetchAsync(PeerRecord holder)
    {
        long maxBytes = SealedModel.MaxBytes(Math.Max(endpoint.Peers.WorkerCount, WorkerNames.MaxWorkers));
        (Failure failure, (ulong sequence, ulong incarnation, SealedModel? offered)) = await endpoint.Client.AskAsync(
            holder,
            new RawMessage(MessageType.SealRequest),
            static (link, body) => (SealMessage.Read(link).Sequence, link.Theirs.Incarnation, SealedModel.TryDecode(body)),
            maxBytes).ConfigureAwait(false);
        if (failure.Kind == FailureKind.Busy)
            _attempts.Since = endpoint.Now;
        if (offered is null || offered.Seal != _attempts.Seal)
            return false;

        heartbeats.Publish(self => self with { Stage = RunStage.Fetching });
        var request = new DownloadRequest(DownloadRequest.ForFinalMerge, FetchPurpose.Read) { Sequence = sequence };
        using DownloadedModel model = await transfer.DownloadAsync(holder, request).ConfigureAwait(false);

        // A restarted peer numbers its snapshots from 1 again.
        bool hasArrived = model.Body is not null && model.Info.Incarnation == incarnation;
        if (hasArrived && TryCommit(model, offered))
            Hold(offered);
        else
            heartbeats.Publish(self => self with { Stage = self.Seal.Exists ? RunStage.Sealed : RunStage.Ready });
        if (!hasArrived)
            _attempts = (_attempts.Seal, endpoint.Now, _attempts.Failures + (model.Failure.Kind == FailureKind.Busy ? 0 : 1));
        return hasArrived;
    }

    /// <summary>
    /// Commits a sealed model. A mean that already accounts for this worker's model gets a weaker outlier check, so that
    /// all workers end with the same model.
    /// </summary>
    private bool TryCommit(DownloadedModel model, SealedModel offered)
    {
        Encounter encounter = comparison.EncounterWith(model.Info, [.. offered.Contributors.Select(Envelope.IdOf)]) with
        {
            IsAgreed = offered.Contributors.Count > 1 || offered.HasJudged(endpoint.Name),
            Majority = Math.Max(0, offered.Contributors.Count - (Held?.Contributors.Count ?? 1)),
        };
        CommitResult result = transfer.Commit(model, new(ExchangeAction.Merge) { Factor = 1 }, encounter);
        if (result.Outcome == CommitOutcome.Rejected)
            endpoint.Log.Visible.MergeRejects(string.Join(", ", offered.Contributors), DecisionLog.Times(result.TimesUsual));
        if (!result.IsApplied)
            _declined.Add(offered.Seal);
        return result.IsApplied;
    }

    private sealed record Holding(SealedModel Model, ulong Sequence);
}
