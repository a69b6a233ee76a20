using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Rpc;

namespace Dpwa.Run;

/// <summary>
/// This worker's part in saving the final model. The elected worker saves and then announces it. The others wait for that if their programs
/// want to save, so the next one steps in if the first dies.
/// </summary>
/// <param name="endpoint">This worker.</param>
/// <param name="heartbeats">The record.</param>
/// <param name="file">Chooses the path.</param>
/// <param name="block">Blocks the caller until a condition holds. Returns false if it does not within a limit.</param>
internal sealed class Saving(RpcEndpoint endpoint, Heartbeats heartbeats, ResultFile file, Func<Func<bool>, TimeSpan, bool> block)
{
    /// <summary>How long a worker waits for the saver, whose program may evaluate or upload the model before it ends.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(10);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, string> _chosen = new(StringComparer.Ordinal);
    private RecordView _record = heartbeats.View;
    private TimeSpan? _waitsUntil;
    private string _path = "";
    private volatile bool _isOver, _isWriting;

    /// <summary>Whether this worker is the one that saves.</summary>
    public bool Saves => Record.Self.Saves;

    /// <summary>The worker that saves or has saved, and the path if it is known.</summary>
    public (string Worker, string? Path) Saver
    {
        get
        {
            RecordView record = Record;
            (string worker, string path) = record.Self.Saves ? (record.Self.Name, Volatile.Read(ref _path))
                : SaverElection.SaverIn(record) is { } saver ? (saver.Name, "")
                : (record.Saved!.Worker, record.Saved.Path);
            return (worker, path.Length == 0 ? null : path);
        }
    }

    private bool IsOver => _isOver || endpoint.IsClosing;

    /// <summary>The record of this run. The worker's may belong to the next one by now.</summary>
    private RecordView Record => _isOver ? _record : heartbeats.View;

    /// <summary>
    /// Waits until the model is saved or this worker is elected to save it. Returns false if <paramref name="limit"/>
    /// expires first.
    /// </summary>
    public bool TryAwaitTurn(TimeSpan limit)
    {
        if (IsOver || Saves)
            return true;
        TimeSpan left = (_waitsUntil ??= endpoint.Now + MaxWait) - endpoint.Now;
        bool isLast = limit < TimeSpan.Zero || left <= limit;
        if (!IsDecided())
            heartbeats.Publish(self => self with { Stage = RunStage.Agreed });
        if (!block(IsDecided, isLast ? TimeSpan.FromTicks(Math.Max(0, left.Ticks)) : limit) && !isLast)
            return false;
        if (IsOver)
            return true;

        RecordView record = heartbeats.View;
        WorkerEntry? saver = SaverElection.SaverIn(record);
        heartbeats.Publish(self => self with { Stage = RunStage.Returned, Saves = saver == record.Self });
        if (saver == record.Self)
            endpoint.Log.Visible.StepsInAsSaver();
        else if (saver is not null)
            endpoint.Log.Visible.Sometimes("saver is late")?.SaverIsLate(saver.Name, MaxWait.TotalMinutes);
        else if (record.Saved!.Path.Length > 0)
            endpoint.Log.Visible.Once("saved", record.Saved.Path)?.SavedByPeer(record.Saved.Worker, record.Saved.Path);
        return true;
    }

    /// <summary>Returns the path to save to; null if another worker saves. It stays the same once this worker has written there.</summary>
    /// <param name="path">The file or folder of the final model.</param>
    /// <param name="written">A file or folder to move there; null if the caller writes it afterwards.</param>
    public string? PathFor(string path, string? written = null)
    {
        if (!Saves)
            return null;
        string chosen;
        lock (_lock)
        {
            if (written is null && _chosen.TryGetValue(path, out string? known))
                return known;
            chosen = _chosen[path] = file.Claim(path, written);
            (_path, _isWriting) = (Path.GetFullPath(chosen), false);
        }

        if (chosen != path)
            endpoint.Log.Visible.SavesBeside(path, chosen);
        else if (endpoint.Peers.Count > 0)
            endpoint.Log.Visible.SavesTo(Path.GetFullPath(chosen));
        return chosen;
    }

    /// <summary>
    /// Returns the name to write to first. Until it is passed to <see cref="PathFor"/>, the model does not count as saved.
    /// </summary>
    public string TemporaryFor(string path)
    {
        _isWriting = true;
        return file.TemporaryFor(path);
    }

    /// <summary>Tells the peers that the model is saved, if this worker is the saver.</summary>
    public void Announce()
    {
        if (!_isOver && heartbeats.View.Self is { Saves: true } self)
            heartbeats.Publish(new SavedResult(self.Seal, self.Name, Volatile.Read(ref _path)));
    }

    /// <summary>Ends this worker's part, because it shuts down, trains on, or has failed to save.</summary>
    /// <param name="hasSaved">false if its program has failed, so that the next worker steps in.</param>
    public void End(bool hasSaved)
    {
        if (hasSaved && !_isWriting)
            Announce();
        else if (!_isOver)
            heartbeats.Publish(self => self with { Stage = RunStage.Returned, Saves = false });
        (_record, _isOver) = (Record, true);
    }

    private bool IsDecided()
    {
        RecordView record = Record;
        return IsOver || SaverElection.SaverIn(record) is not { } saver || saver == record.Self;
    }
}
