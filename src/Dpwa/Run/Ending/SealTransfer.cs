using Dpwa.Cluster.Membership;
using Dpwa.Configuration;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Ending;

/// <summary>Asks which seal the receiver has accepted.</summary>
/// <param name="WantsModel">Whether the sender will download the weights, for which it needs its turn.</param>
internal readonly record struct SealRequest(bool WantsModel) : IMessage
{
    public MessageType Type => MessageType.SealRequest;

    public static SealRequest Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new SealRequest(fields.Flag()), fields);
    }

    public void Write(ref WireWriter writer) => writer.Flag(WantsModel);
}

/// <summary>The response to a <see cref="SealRequest"/>. Its body is a <see cref="SealedModel"/>.</summary>
/// <param name="Sequence">The number of the snapshot that holds the model; 0 if the sender has kept its own weights.</param>
/// <param name="IsSparse">See <see cref="SealedModel.IsSparse"/>.</param>
/// <param name="Ledger">The ledger of the model.</param>
internal readonly record struct SealMessage(ulong Sequence, bool IsSparse, Ledger Ledger) : IMessage
{
    public MessageType Type => MessageType.Seal;

    public static SealMessage Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        var message = new SealMessage(fields.Fixed<ulong>(), fields.Flag(), new());
        LedgerFormat.Read(ref fields, message.Ledger);
        return call.Valid(message, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Fixed(Sequence);
        writer.Flag(IsSparse);
        LedgerFormat.Write(ref writer, Ledger);
    }
}

/// <summary>
/// Spreads the result of the run: the description of the final model to all workers, and its weights to those that need them.
/// </summary>
internal sealed class SealTransfer(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ModelTransfer transfer,
    ModelComparison comparison, SnapshotServer server, Reachability reachability)
{
    /// <summary>The number of downloads of one sealed model that may fail before this worker goes on without it.</summary>
    private const int MaxFailures = 8;

    /// <summary>The size in bytes up to which a model is sent to all peers at once.</summary>
    public const int SmallModel = 64 * 1024;

    private readonly Lock _lock = new();
    private readonly HashSet<Seal> _declined = [];
    private (Seal Seal, TimeSpan Since, int Failures) _attempts;
    private (ulong Peer, TimeSpan At) _turn;
    private volatile Holding? _held;

    /// <summary>The sealed model that this worker has accepted; null if there is none.</summary>
    public SealedModel? Accepted => _held?.Model;

    /// <summary>Whether the shared state is that model.</summary>
    public bool HoldsModel => _held is { Sequence: > 0 };

    /// <summary>Whether a collector has left this worker's model out as an outlier, so that it must not be kept.</summary>
    public bool IsOutlier { get; private set; }

    /// <summary>The sealed models that are outliers, or have not arrived in time.</summary>
    public IReadOnlyCollection<Seal> Declined => _declined;

    /// <summary>Accepts a sealed model, and tells the peers.</summary>
    /// <param name="model">The model.</param>
    /// <param name="isHeld">Whether it is the shared state.</param>
    public void Accept(SealedModel model, bool isHeld)
    {
        _attempts = default;
        _held = new(model, isHeld ? replica.Newest?.Sequence ?? 0 : 0);
        heartbeats.Publish(self =>
            self with { Stage = RunStage.Sealed, Seal = model.Seal, HoldsModel = isHeld, Saves = self.Saves && self.Seal == model.Seal });
    }

    /// <summary>Allows new attempts to download a sealed model, because this worker now needs it for itself.</summary>
    public void ForgetFailures(Seal seal)
    {
        _declined.Remove(seal);
        _attempts = default;
    }

    /// <summary>Answers a peer that asks for the sealed model.</summary>
    public ValueTask AnswerAsync(ICall call)
    {
        bool wantsModel = SealRequest.Read(call).WantsModel;
        return _held is not var (model, sequence) || (wantsModel && sequence == 0) ? call.RefuseAsync(RefusalReason.NotReady)
            : wantsModel && !TryGiveTurn(call.Message.Sender, model.Seal) ? call.RefuseAsync(RefusalReason.Busy)
            : call.AnswerAsync(new SealMessage(sequence, model.IsSparse, model.Ledger), model.Encode());
    }

    /// <summary>Tries once to fetch a sealed model, with or without its weights. Returns false if the caller should pause.</summary>
    public async ValueTask<bool> TryFetchAsync(Seal wanted, bool wantsModel)
    {
        RecordView record = heartbeats.View;
        if (_attempts.Seal != wanted || record.Live.Any(peer => peer.Seal == wanted && heartbeats.MayBeInOutage(peer.Id)))
            _attempts = (wanted, context.Now, 0);
        else if (record.AnyIs(RunStage.Fetching))
            _attempts.Since = context.Now;
        PeerRecord? holder = await ChooseHolderAsync(record, wanted, wantsModel).ConfigureAwait(false);
        if (holder is not null && await FetchAsync(holder, wantsModel).ConfigureAwait(false))
            return true;

        // Ask the peers that have kept their own weights to become holders too.
        if (holder is null && wantsModel && heartbeats.View.Live.Any(peer => peer.Seal == wanted && !peer.HoldsModel))
            heartbeats.Publish(self => self with { Reach = 0, Stage = self.Seal.Exists ? self.Stage : RunStage.Ready });

        // Give up if no peer is downloading either, because then no new source will appear.
        if (_attempts.Failures >= MaxFailures || context.Now > _attempts.Since + context.Deadline)
        {
            _declined.Add(wanted);
            context.Log.Visible.SealNotDelivered();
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
            bool isOver = last == 0 || record.IsGone(last)
                || record.Live.Any(entry => entry.Id == last && entry.Seal == seal && entry.HoldsModel)
                || (context.Now > at + heartbeats.Interval && !server.Pinned.IsDownloading(last));
            if (!isOver && last != peer && replica.Layout.PayloadLength > SmallModel)
                return false;
            _turn = (peer, context.Now);
            return true;
        }
    }

    private async ValueTask<PeerRecord?> ChooseHolderAsync(RecordView record, Seal wanted, bool wantsModel)
    {
        // The record of a large cluster omits most workers, so any connected peer that is not in it may have the model.
        IEnumerable<ulong> unknown = transport.ConnectedPeers.Except(record.All.Select(entry => entry.Id));
        IEnumerable<ulong> ids =
            record.Live.Where(peer => peer.Seal == wanted && (peer.HoldsModel || !wantsModel)).Select(peer => peer.Id).Concat(unknown);
        PeerRecord[] holders = [.. ids.Select(context.Peers.Record).OfType<PeerRecord>()];
        PeerRecord[] near = [.. holders.Where(peer => transport.IsConnected(peer.Id))];
        if (near.Length == 0 || !near.Any(peer => record.Live.Any(entry => entry.Id == peer.Id)))
        {
            PeerRecord[] far = [.. holders.Except(near).OrderBy(_ => context.Peers.NextRandom()).Take(2)];
            near = [.. near, .. await reachability.AmongAsync(far).ConfigureAwait(false)];
        }

        return near.Length == 0 ? null : near[context.Peers.NextRandom(near.Length)];
    }

    private async ValueTask<bool> FetchAsync(PeerRecord holder, bool wantsModel)
    {
        long maxBytes = SealedModel.MaxBytes(Math.Max(context.Peers.WorkerCount, WorkerNames.MaxWorkers));
        (Failure failure, (SealMessage message, ulong incarnation, SealedModel? offered)) = await transport.GetAsync(
            holder,
            new SealRequest(wantsModel),
            static (call, body) => (SealMessage.Read(call), call.Message.Incarnation, SealedModel.TryDecode(body)),
            maxBytes).ConfigureAwait(false);
        if (failure.Kind == FailureKind.Busy)
            _attempts.Since = context.Now;
        if (offered is null || offered.Seal != _attempts.Seal)
            return false;
        offered = offered with { Ledger = message.Ledger, IsSparse = message.IsSparse };
        if (!wantsModel)
        {
            IsOutlier = offered.Outliers.Contains(context.Name);
            if (!IsOutlier)
                Accept(offered, isHeld: false);
            return true;
        }

        heartbeats.Publish(self => self with { Stage = RunStage.Fetching });
        var request = new DownloadRequest("to get the final model", FetchPurpose.Read) { Sequence = message.Sequence };
        using DownloadedModel model = await transfer.DownloadAsync(holder, request).ConfigureAwait(false);

        // A restarted peer numbers its snapshots from 1 again.
        bool hasArrived = model.Body is not null && model.Info.Incarnation == incarnation;
        if (hasArrived && TryCommit(model, offered))
            Accept(offered, isHeld: true);
        else
            heartbeats.Publish(self => self with { Stage = self.Seal.Exists ? RunStage.Sealed : RunStage.Ready });
        if (!hasArrived)
            _attempts = (_attempts.Seal, context.Now, _attempts.Failures + (model.Failure.Kind == FailureKind.Busy ? 0 : 1));
        return hasArrived;
    }

    /// <summary>
    /// Commits a sealed model. A mean that already accounts for this worker's model gets a weaker outlier check, so that
    /// all workers end with the same model.
    /// </summary>
    private bool TryCommit(DownloadedModel model, SealedModel offered)
    {
        OutlierEvidence evidence = comparison.EvidenceFor(model.Info, [.. offered.Contributors.Select(NameHash.Of)]) with
        {
            IsAgreed = offered.Contributors.Count > 1 || offered.HasJudged(context.Name),
            Majority = Math.Max(0, offered.Contributors.Count - (Accepted?.Contributors.Count ?? 1)),
        };
        CommitResult result = transfer.Commit(model, new(ExchangeAction.AdoptFinal), evidence);
        if (result.Outcome == CommitOutcome.Rejected)
            context.Log.Visible.MergeRejects(string.Join(", ", offered.Contributors), DecisionLog.Times(result.TimesUsual));
        if (!result.IsApplied)
            _declined.Add(offered.Seal);
        return result.IsApplied;
    }

    private sealed record Holding(SealedModel Model, ulong Sequence);
}
