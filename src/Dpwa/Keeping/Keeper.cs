using Dpwa.Cluster.Membership;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Methods;
using Dpwa.Methods.OneWay;
using Dpwa.Monitoring;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Keeping;

/// <summary>Keeps the model of a run in a relay, and gives it out as a worker does to a late joiner.</summary>
/// <remarks>
/// It copies the model of the worker that is furthest. With sparse gossip, the broadcasts then keep the copy up to date. Otherwise, and
/// after a gap, it copies again at intervals. Only <see cref="RunAsync"/> replaces the copy.
/// </remarks>
/// <param name="endpoint">The relay.</param>
/// <param name="broker">Knows the workers, and calls them.</param>
/// <param name="file">The checkpoint.</param>
/// <param name="interval">The time between two saves, and the least time between two downloads.</param>
internal sealed class Keeper(RpcEndpoint endpoint, CircuitBroker broker, KeptFile file, TimeSpan interval) : IKeeper
{
    /// <summary>The pause after a download, in its durations, so that downloads take at most a fifth of one worker's upload.</summary>
    private const int PauseAfterDownload = 4;

    /// <summary>The pauses after which even an intact copy is refreshed. Moving averages and pruning are never broadcast.</summary>
    private const int PausesWhileFollowing = 30;

    /// <summary>The steps by which a worker may be ahead of an intact copy, because their packets are under way.</summary>
    private const int MaxLag = 128;

    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(250);

    private readonly Lock _lock = new();

    /// <summary>Keeps the last save, which comes from another thread, apart from other saves and from the start of a download.</summary>
    private readonly Lock _saveLock = new();

    private readonly AnchorFollower _follower = MethodFactory.CreateFollower(endpoint);
    private volatile ModelCopy? _copy;

    /// <summary>The model whose broadcasts are heard.</summary>
    private volatile Manifest? _followed;

    /// <summary>The last report of a checkpoint, and the one that is in the file.</summary>
    private volatile RunDescription? _reported, _savedReport;

    /// <summary>The work of the run when a user stopped one of its machines; null if a worker has trained since, or none did.</summary>
    private long? _workAtUserStop;

    private volatile bool _savedUserStop;
    private bool _wasFollowing, _isStopped;
    private ModelOffer _saved;
    private (ModelOffer Offer, TimeSpan At) _advanced;
    private TimeSpan _downloadedAt, _pause, _savesAt, _retriesAt;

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

    public bool HasUnsaved => Held != Saved || (Held != default && HasUnsavedReport);

    private bool HasUnsavedReport => !ReferenceEquals(_reported, _savedReport) || WasStoppedByUser != _savedUserStop;

    private bool WasStoppedByUser
    {
        get
        {
            lock (_lock)
                return _workAtUserStop is not null;
        }
    }

    private ModelOffer Held => _copy?.Offer ?? default;

    private WorkerLog Log => endpoint.Log.Visible;

    /// <summary>Loads the checkpoint, if there is one, and starts. Call it before the relay answers a worker.</summary>
    public static void Start(Relay relay, KeptFile file, TimeSpan interval)
    {
        var keeper = new Keeper(relay.Endpoint, relay.CircuitBroker, file, interval);
        keeper.Restore();
        keeper._savedUserStop = keeper._copy is { Manifest.WasStoppedByUser: true };
        if (keeper._savedUserStop)
            keeper.NoteUserStop();
        relay.Admission.Interrupted += keeper.NoteUserStop;
        relay.Keeper = keeper;
        relay.Endpoint.RunInBackground(keeper.RunAsync);
    }

    public bool SaveAndStop()
    {
        lock (_saveLock)
        {
            // A download overwrites the copy, which was saved before it began. Its source still has the model.
            bool isSaved = Held == default || TryWrite();
            _isStopped = true;
            return isSaved;
        }
    }

    /// <summary>Sets <see cref="Manifest.WasStoppedByUser"/>, until a worker trains again.</summary>
    public void NoteUserStop()
    {
        long work = (broker.Furthest?.Offer ?? Held).Work;
        lock (_lock)
            _workAtUserStop = work;
    }

    public void Hear(Link stream, ReadOnlySpan<byte> broadcast)
    {
        if (_followed is { } model && !IsOf(model, RunStamp.Of(stream)))
            _follower.Stop();
        _follower.Hear(stream.Record!, broadcast);
    }

    public void WriteStamp(ref WireWriter writer) => _copy?.Manifest.Stamp.Write(ref writer);

    public ValueTask AnswerAsync(Link link)
    {
        if (link.Message.Type == MessageType.WriterRequest && RecordFormat.TryDecode(link.Message.Fields.Rest) is { } record)
        {
            _reported = new(RunStamp.Of(link), record, []);
            return link.AnswerAsync(new RawMessage(MessageType.Writer));
        }

        bool isOrphaned = broker.Furthest?.Offer.Run != _copy?.Manifest.Offer.Run;
        if (_copy is not { IsComplete: true } copy)
            return link.RefuseAsync(Saved != default ? RefusalReason.Busy : RefusalReason.NotReady);
        if (link.Message.Type == MessageType.Ping && Ping.Read(link).EndsDownload)
            copy.Server.Pinned.Release(link.Peer);
        return link.Message.Type switch
        {
            MessageType.ManifestRequest => (WithReport(copy.Manifest) with { Sequence = 0, IsOrphaned = isOrphaned }).SendAsync(link),
            MessageType.Ping => link.AnswerAsync(new Pong(copy.Clock.Info)),
            MessageType.Fetch => copy.Server.AnswerAsync(link, FetchRequest.Read(link)),
            _ => link.RefuseAsync(RefusalReason.Unsupported),
        };
    }

    private static bool IsOf(Manifest model, in RunStamp stamp) =>
        stamp.Run.Number == model.Offer.Run && stamp.ConflictWith(model.Stamp) is null;

    private Manifest WithReport(Manifest model)
    {
        if (_reported is { Record.Writer: { } writer } report && IsOf(model, report.Stamp) && writer.Supersedes(model.Run.Record.Writer))
            model = model with { Run = model.Run with { Record = model.Run.Record with { Writer = writer } } };
        return model with { WasStoppedByUser = WasStoppedByUser };
    }

    /// <summary>If a worker trains on, the user has stopped only a machine, or has continued the run.</summary>
    private void ForgetUserStopBefore(Supplier? furthest)
    {
        if (furthest is null)
            return;
        bool isNextRun = furthest.Offer.Run > Saved.Run;
        lock (_lock)
        {
            if (isNextRun || furthest.Offer.Work > _workAtUserStop)
                _workAtUserStop = null;
        }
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
    }

    private ValueTask TickAsync()
    {
        if (Held == default && Saved != default)
            Restore();
        if (Held != _advanced.Offer)
            _advanced = (Held, endpoint.Now);

        // The next workers may start from a checkpoint of their program.
        Supplier? furthest = broker.Furthest;
        if (furthest is null)
            _follower.Stop();
        else if (_wasFollowing && !_follower.IsIntact)
            Log.HasGap(_pause.TotalSeconds);
        _wasFollowing &= _follower.IsIntact;
        ForgetUserStopBefore(furthest);
        bool needsDownload = furthest is not null && NeedsDownload(furthest.Offer);
        bool needsSave = HasUnsaved && (endpoint.Now >= _savesAt || furthest is null || Held.IsFinal);
        return needsDownload || needsSave ? UpdateAsync(furthest, needsDownload) : default;
    }

    private bool NeedsDownload(in ModelOffer offer)
    {
        // A worker that has not continued from this copy must not set it back. Offers are a moment old.
        ModelOffer contained = Held with { Work = _copy?.Clock.Work ?? 0 };
        if (offer.Run == Held.Run && offer.Work < 0.9 * contained.Work && !offer.Final.IsComplete)
            return false;
        if (offer.IsMerged || Held == default)
            return offer.Supersedes(Held);
        if (_copy!.Server.Pinned.IsDownloading())
            return false;

        // The broadcasts of a worker that reaches only its peers leave no gap in the sequence numbers.
        bool isUpToDate = endpoint.Now < _advanced.At + _pause && offer.Work <= Held.Work + MaxLag;
        return _follower.IsIntact && isUpToDate
            ? endpoint.Now >= _downloadedAt + PausesWhileFollowing * _pause
            : endpoint.Now >= _downloadedAt + _pause && offer.Supersedes(contained);
    }

    /// <summary>Saves the copy with the present description of the run, and then replaces it if that is wanted.</summary>
    private async ValueTask UpdateAsync(Supplier? worker, bool downloads)
    {
        using ModelReader? reader = worker is null ? null : new(endpoint, worker.Name, worker.Timeout, () => broker.DialAsync(worker));
        Manifest? manifest = reader is null ? null : (await reader.DescribeAsync().ConfigureAwait(false)).Value;
        if (manifest is not null && _follower.IsIntact && !manifest.Offer.IsMerged && IsOf(_copy!.Manifest, manifest.Stamp))
            _copy.Manifest = _copy.Manifest with { Run = manifest.Run };
        Save();
        if (!downloads)
            return;
        _retriesAt = endpoint.Now + worker!.Timeout;
        if (manifest is null)
            return;
        try
        {
            await DownloadAsync(worker, reader!, manifest).ConfigureAwait(false);
            _retriesAt = default;
            Save();
        }
        catch (TransportException e)
        {
            Log.Sometimes("download")?.CannotCopyModel(worker.Name, e.Message);
            Restore();
        }
    }

    private async ValueTask DownloadAsync(Supplier worker, ModelReader reader, Manifest manifest)
    {
        _follower.Stop();
        if (manifest is { Stamp.Method.IsSparse: true, Offer.IsMerged: false })
        {
            // The source needs time to receive the packets from before those that are held.
            _followed = manifest;
            _follower.Hold(maxBytes: (32 << 20) + manifest.Layout.PayloadLength / 8);
            await endpoint.PauseAsync(worker.Timeout / 2).ConfigureAwait(false);

            // The state of the callbacks should be as new as the weights.
            if (manifest.Run.History is not ""
                && (await reader.DescribeAsync().ConfigureAwait(false)).Value is { Offer.IsMerged: false } now
                && IsOf(manifest, now.Stamp))
                _followed = manifest = manifest with { Run = now.Run };
        }

        while (!TryWithdraw())
            await endpoint.PauseAsync(Tick).ConfigureAwait(false);
        ModelCopy copy = MemoryFor(manifest);
        TimeSpan began = endpoint.Now;
        Failure failure = await reader.ReadAsync(manifest, copy, Arrived, IsWanted).ConfigureAwait(false);
        if (failure.Exists)
            throw new TransportException(failure);
        _follower.Follow(copy.Clock);
        _downloadedAt = endpoint.Now;
        _pause = TimeSpan.FromTicks(Math.Max(interval.Ticks, PauseAfterDownload * (_downloadedAt - began).Ticks));
        Log.CopiedModel(copy.Description, worker.Name);
        _wasFollowing = ReferenceEquals(_followed, manifest);

        void Arrived(long bytes, DownloadSource source) => _follower.Arrived(copy.Memory, source.Info!.Value, source.Ledger);

        bool IsWanted() => broker.Furthest?.Offer is { } best && !(best.IsMerged && best.Supersedes(manifest.Offer));
    }

    private ModelCopy MemoryFor(Manifest manifest)
    {
        if (_copy?.Manifest.Layout.Fingerprint == manifest.Layout.Fingerprint)
            return _copy;
        _copy?.Replica.Dispose();
        _copy = null;
        return _copy = new(endpoint, manifest);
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
        RunDescription? reported = _reported;
        if (!HasUnsaved)
            return true;
        try
        {
            string description = _copy!.Description;
            _copy.Manifest = WithReport(_copy.Manifest);
            file.Save(_copy);
            _savedReport = reported;
            _savedUserStop = _copy.Manifest.WasStoppedByUser;
            Saved = held;
            Log.SavedModel(description);
            return true;
        }
        catch (DpwaCheckpointException e)
        {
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
        foreach (string path in new[] { file.Newest, file.Previous }.Where(path => Held == default && File.Exists(path)))
        {
            try
            {
                KeptFile.Load(path, MemoryFor);
                Log.LoadedModel(_copy!.Description, path);
            }
            catch (DpwaCheckpointException e) when (!File.Exists(path))
            {
                Log.CannotLoadModel(e.Message);
            }
        }

        Saved = Held;
    }
}
