using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Store;

/// <summary>Keeps the model of a run in a relay, and gives it out as a worker does to a late joiner.</summary>
/// <remarks>
/// It copies the model of the worker that is furthest. With sparse gossip, the broadcasts then keep the copy up to date. Otherwise, and
/// after a gap, it copies again at intervals. Only <see cref="RunAsync"/> replaces the copy.
/// <para>
/// Three models are compared, each described by a <see cref="ModelOffer"/>: the one that a worker offers, the one in memory
/// (<see cref="Held"/>), and the one on the disk (<see cref="Saved"/>). The copy <i>follows</i> while broadcasts update it,
/// and has a <i>gap</i> once it has missed many. <see cref="Hear"/> and <see cref="AnswerAsync"/> run on the threads of
/// connections.
/// </para>
/// </remarks>
/// <param name="endpoint">The relay.</param>
/// <param name="broker">Knows the workers, and calls them.</param>
/// <param name="file">The checkpoint.</param>
/// <param name="interval">The time between two saves, and the least time between two downloads.</param>
internal sealed class RelayStore(RpcEndpoint endpoint, CircuitBroker broker, KeptFile file, TimeSpan interval) : IRelayStore
{
    /// <summary>The memory for the broadcasts that arrive during a download, in addition to an eighth of the model's size.</summary>
    private const int BaseHeldBytes = 32 << 20;

    /// <summary>The time between two checks whether to download or to save.</summary>
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(250);

    private readonly Lock _lock = new();

    /// <summary>Keeps the last save, which comes from another thread, apart from other saves and from the start of a download.</summary>
    private readonly Lock _saveLock = new();

    private readonly AnchorFollower _follower = MethodFactory.CreateFollower(endpoint);
    private readonly RefreshSchedule _refresh = new(minPause: interval);
    private readonly PendingReports _reports = new();
    private readonly TaskCompletionSource _stopped = new();
    private volatile PassiveCopy? _copy;

    /// <summary>The model whose broadcasts are heard.</summary>
    private volatile Manifest? _followed;

    /// <summary>The model that was loaded at the start in place of a lost one; otherwise, <see cref="NoModel"/>.</summary>
    private ModelOffer _earlier;

    /// <summary>The part of the model that the download in progress has fetched.</summary>
    private volatile float _downloaded;

    private bool _wasFollowing;
    private bool _isStopped;
    private ModelOffer _saved;
    private TimeSpan _savesAt;
    private TimeSpan _retriesAt;

    public ModelOffer Saved
    {
        get
        {
            lock (_lock)
                return _saved;
        }

        private set
        {
            lock (_lock)
                _saved = value;
        }
    }

    public double? FirstCopy => Saved == NoModel ? _downloaded : null;

    public bool HasUnsaved => Held != Saved || (Held != NoModel && _reports.HasUnsaved);

    public long FailedSaves { get; private set; }

    public bool HasFailedToSave { get => field && HasUnsaved; private set; }

    public Task Stopped => _stopped.Task;

    public bool HasLostModel => Held == NoModel && file.IsLost;

    public bool HasEarlierModel => Held != NoModel && Held == _earlier;

    private static ModelOffer NoModel => default;

    /// <summary>The model in memory; <see cref="NoModel"/> if there is none, or a download is overwriting it.</summary>
    private ModelOffer Held => _copy?.Offer ?? NoModel;

    private WorkerLog Log => endpoint.Log;

    /// <summary>Loads the checkpoint, if there is one, and starts. Call it before the relay answers a worker.</summary>
    public static void Start(Relay relay, KeptFile file, TimeSpan interval)
    {
        var store = new RelayStore(relay.Endpoint, relay.CircuitBroker, file, interval);
        store.Restore();
        if (store._copy is { Manifest.IsWeightsOnly: true } weights)
        {
            relay.RelayStore = new WeightsOnlyStore(weights);
            return;
        }

        // A relay that was killed while it saved also lacks the newest file. That loses nothing unless the run has ended.
        if (!File.Exists(file.Newest) && (file.WasNewestDamaged || relay.Admission.End is not null))
            store._earlier = store.Held;

        relay.RelayStore = store;
        relay.Endpoint.RunInBackground(store.RunAsync);
    }

    public bool SaveAndStop()
    {
        lock (_saveLock)
        {
            // A download overwrites the copy, which was saved before it began if the disk allowed it.
            bool isSaved = !HasFailedToSave;
            if (Held != NoModel)
                isSaved = TryWrite();
            _isStopped = true;
            return isSaved;
        }
    }

    public void Hear(Link stream, ReadOnlySpan<byte> broadcast)
    {
        if (_followed is { } model && !model.IsOfSameTraining(SenderHeader.Of(stream)))
            _follower.Stop();
        _follower.Hear(stream.Record!, broadcast);
    }

    public void WriteRunHeader(ref WireWriter writer) => _copy?.Manifest.Header.Write(ref writer);

    public ValueTask AnswerAsync(Link link)
    {
        if (link.Message.Type == MessageType.MainStateRequest && MembershipFormat.TryDecode(link.Message.Fields.Rest) is { } record)
        {
            _reports.Checkpoint = new(SenderHeader.Of(link), record, []);
            return link.AnswerAsync(new RawMessage(MessageType.MainState));
        }

        bool isOrphaned = broker.Furthest?.Offer.Run != _copy?.Manifest.Offer.Run;
        if (_copy is not { IsComplete: true } copy)
            return link.RefuseAsync(Saved != NoModel ? RefusalReason.Busy : RefusalReason.NotReady);
        if (link.Message.Type == MessageType.ManifestRequest)
            return (_reports.AddTo(copy.Manifest) with { Sequence = 0, IsOrphaned = isOrphaned }).SendAsync(link);
        return copy.AnswerDownloadAsync(link);
    }

    private async Task RunAsync()
    {
        while (!endpoint.IsClosing)
        {
            await endpoint.PauseAsync(Tick).ConfigureAwait(false);
            try
            {
                if (endpoint.Now >= _retriesAt)
                    await TickAsync().ConfigureAwait(false);
            }
            catch (Exception e)
            {
                _follower.Stop();
                Log.Sometimes("keep")?.CannotKeepModel(e.Message);
                _retriesAt = endpoint.Now + endpoint.Deadline;
            }
        }

        _follower.Stop();
        _copy = null;
        _stopped.SetResult();
    }

    private ValueTask TickAsync()
    {
        if (Held == NoModel && Saved != NoModel)
            Restore();
        if (_refresh.Observe(Held, endpoint.Now) && _wasFollowing)
            _copy!.WeightsTime = endpoint.Time.GetUtcNow();

        if (broker.Furthest is not { } furthest)
        {
            // No worker has a model. The next ones may start from a checkpoint of their program, and not from this copy.
            _follower.Stop();
            _wasFollowing = false;
            Save();
            return ValueTask.CompletedTask;
        }

        if (_wasFollowing && !_follower.IsIntact)
        {
            _refresh.GapFound(endpoint.Now);
            Log.HasGap();
            _wasFollowing = false;
        }

        if (NeedsDownload(furthest.Offer))
            return SaveAndReplaceAsync(furthest);
        if (NeedsSave())
            return SaveWithDescriptionAsync(furthest);
        return ValueTask.CompletedTask;
    }

    private bool NeedsSave()
    {
        if (!HasUnsaved)
            return false;
        return endpoint.Now >= _savesAt || Held.IsFinal;
    }

    private bool NeedsDownload(in ModelOffer offer)
    {
        // A worker that has not continued from this copy must not set it back. The margin allows for an offer that is a moment old.
        ModelOffer contained = Held with { ContainedSteps = _copy?.Ledgers.ContainedSteps ?? 0 };
        bool isFarBehind = offer.Run == Held.Run && Reconciler.IsClearlyAhead(contained.Progress, offer.Progress);
        if (isFarBehind && !offer.Final.IsComplete)
            return false;
        if (offer.IsMerged || Held == NoModel)
            return offer.Supersedes(Held);
        if (_copy!.Server.Pinned.IsDownloading())
            return false;

        TimeSpan now = endpoint.Now;
        var at = new Situation(endpoint.Options, MethodKind.Sparse, LiveWorkers: endpoint.Peers.WorkerCount);
        if (_follower.IsIntact && _refresh.KeepsUp(Held, offer, at, now))
            return _refresh.IsDueWhileFollowing(now);
        return _refresh.IsDue(now) && offer.Supersedes(contained);
    }

    private async ValueTask SaveWithDescriptionAsync(Supplier worker)
    {
        using var readers = new WorkerReaders(endpoint, broker);
        UpdateDescription((await readers.Of(worker).DescribeAsync().ConfigureAwait(false)).Value);
        Save();
    }

    /// <summary>Downloads a worker's model. That overwrites the copy, so this is saved first, and restored after a failure.</summary>
    private async ValueTask SaveAndReplaceAsync(Supplier worker)
    {
        using var readers = new WorkerReaders(endpoint, broker);
        Manifest? manifest = (await readers.Of(worker).DescribeAsync().ConfigureAwait(false)).Value;
        UpdateDescription(manifest);
        Save();

        _retriesAt = endpoint.Now + worker.Timeout;
        if (manifest is null)
            return;
        try
        {
            await DownloadAsync(worker, readers, manifest).ConfigureAwait(false);
            _retriesAt = default;
            Save();
        }
        catch (TransportException e)
        {
            Log.Sometimes("download")?.CannotCopyModel(worker.Name, e.Message);
            _downloaded = 0;
            Restore();
        }
    }

    /// <summary>While broadcasts update the weights, the description of the run gets old, so take it from a worker's manifest.</summary>
    private void UpdateDescription(Manifest? latest)
    {
        if (latest is not { Offer.IsMerged: false })
            return;
        if (!_follower.IsIntact || !_copy!.Manifest.IsOfSameTraining(latest.Header))
            return;

        // The copy may come from a worker that was rejected after its first steps. It must then be replaced, not updated.
        var differences = new ExperimentDifferences(_copy.Manifest.Run.Fingerprints, latest.Run.Fingerprints);
        if (differences.AreIncompatible(latest.Offer.Run, acceptsOtherData: false))
            _follower.Stop();
        else
            _copy.Manifest = _copy.Manifest with { Run = latest.Run };
    }

    private async ValueTask DownloadAsync(Supplier worker, WorkerReaders readers, Manifest manifest)
    {
        _follower.Stop();
        bool follows = manifest is { Header.Method: AnnouncedMethod.Sparse, Offer.IsMerged: false };
        if (follows)
            manifest = await HoldBroadcastsAsync(worker, readers.Of(worker), manifest).ConfigureAwait(false);

        while (!TryWithdraw())
            await endpoint.PauseAsync(Tick).ConfigureAwait(false);
        PassiveCopy copy = MemoryFor(manifest);
        TimeSpan began = endpoint.Now;
        var download = new PassiveDownload(endpoint, manifest, copy)
        {
            IsWanted = () => IsStillWanted(manifest),
            Arrived = Arrived,
            Sharers = follows ? () => readers.InTraining(manifest.Offer.Run) : null,

            // Until it has a model of this training, the relay protects nothing.
            IsUrgent = Saved.Run != manifest.Offer.Run,
        };
        Failure failure = await download.RunAsync(readers.Of(worker)).ConfigureAwait(false);
        if (failure.Exists)
            throw new TransportException(failure);

        _follower.Follow(copy.Ledgers);
        download.HelperGaps.Take(copy.Ledgers.AddGapsOf);
        _refresh.Downloaded(began, endpoint.Now);
        Log.CopiedModel(copy.Description, worker.Name);
        _wasFollowing = follows;

        void Arrived(long bytes, ModelInfo source, Ledger ledger)
        {
            _downloaded = (float)bytes / copy.Memory.Length;
            _follower.Arrived(copy.Memory, source, ledger);
        }
    }

    /// <summary>Starts to collect the broadcasts that the download may not contain. Returns the manifest to download.</summary>
    private async ValueTask<Manifest> HoldBroadcastsAsync(Supplier worker, PullClient reader, Manifest manifest)
    {
        _followed = manifest;
        _follower.Hold(maxBytes: BaseHeldBytes + manifest.Layout.PayloadLength / 8);

        // Earlier broadcasts are not held, so the worker needs time to receive them before its model is read.
        await endpoint.PauseAsync(worker.Timeout / 2).ConfigureAwait(false);
        if (manifest.Run.History is "")
            return manifest;

        // The worker has trained on during the pause, and the state of its callbacks should be as new as the weights.
        Manifest? latest = (await reader.DescribeAsync().ConfigureAwait(false)).Value;
        if (latest is { Offer.IsMerged: false } && manifest.IsOfSameTraining(latest.Header))
        {
            manifest = manifest with { Run = latest.Run };
            _followed = manifest;
        }

        return manifest;
    }

    /// <summary>Returns false to cancel a download, because all workers are gone, or one waits to hand over a merged model.</summary>
    private bool IsStillWanted(Manifest manifest)
    {
        if (broker.Furthest?.Offer is not { } best)
            return false;
        return !best.IsMerged || !best.Supersedes(manifest.Offer);
    }

    private PassiveCopy MemoryFor(Manifest manifest)
    {
        if (_copy?.Manifest.Layout.Fingerprint == manifest.Layout.Fingerprint)
            return _copy;

        // Release the old copy first, because the machine may not have the memory for both.
        _copy?.Replica.Dispose();
        _copy = null;
        _copy = new(endpoint, manifest);
        return _copy;
    }

    private bool TryWithdraw()
    {
        lock (_saveLock)
            return _copy?.TryWithdraw() ?? true;
    }

    private void Save()
    {
        lock (_saveLock)
        {
            if (!_isStopped)
                TryWrite();
        }
    }

    private bool TryWrite()
    {
        ModelOffer held = Held;
        RunDescription? reported = _reports.Checkpoint;
        if (!HasUnsaved || held == NoModel)
            return true;
        try
        {
            string description = _copy!.Description;
            _copy.Manifest = _reports.AddTo(_copy.Manifest);
            file.Save(_copy);
            _reports.MarkSaved(reported);
            Saved = held;
            HasFailedToSave = false;
            Log.SavedModel(description);
            return true;
        }
        catch (Exception e)
        {
            // Whatever the cause, the relay must report it, and go on to save its other runs.
            FailedSaves++;
            HasFailedToSave = true;
            Log.Sometimes("save")?.CannotSaveModel(e.Message);
            _retriesAt = endpoint.Now + endpoint.Deadline;
            return false;
        }
        finally
        {
            _savesAt = endpoint.Now + interval;
        }
    }

    /// <summary>Loads the newest intact checkpoint, at the start or because a download has left only a part of a model.</summary>
    /// <exception cref="DpwaCheckpointException">A file is not damaged, but cannot be loaded. It must not be overwritten.</exception>
    private void Restore()
    {
        _follower.Stop();
        foreach (string path in new[] { file.Newest, file.Previous })
        {
            if (Held != NoModel)
                break;
            if (!File.Exists(path))
                continue;
            try
            {
                KeptFile.Load(path, MemoryFor);
                Log.LoadedModel(_copy!.Description, path);
            }
            catch (DpwaCheckpointException e) when (!File.Exists(path))
            {
                // The file was damaged, so KeptFile has renamed it.
                Log.CannotLoadModel(e.Message);
            }
        }

        Saved = Held;
    }
}
