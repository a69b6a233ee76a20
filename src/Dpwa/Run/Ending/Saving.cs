using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;

namespace Dpwa.Run.Ending;

/// <summary>
/// This worker's part in saving the final model. For each save that the program asks for, the saver writes and then confirms
/// it. The others wait for that confirmation, so the next one takes the role if the first fails, dies or exits.
/// </summary>
/// <remarks>
/// Workers recognize a save by its file name and by how often they have used that name, because their folders may differ and a program
/// may do some saves on one worker only. In a program that believes that it runs alone, the others <see cref="StandBy"/> instead.
/// </remarks>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">The record.</param>
/// <param name="end">The end of the run, which has a result.</param>
/// <param name="file">Chooses the path.</param>
/// <param name="block">Blocks the caller until a condition holds. Returns false if it does not within a limit.</param>
internal sealed class Saving(
    WorkerContext context, Heartbeats heartbeats, RunEnd end, ResultFile file, Func<Func<bool>, TimeSpan, bool> block)
{
    /// <summary>The result of <see cref="StandBy"/> in a worker that returns to its program.</summary>
    public const int Returns = -1;

    /// <summary>The reserved keys of saves by which the saver tells that its program has ended, or begins another run.</summary>
    private const uint Ended = uint.MaxValue, TrainsAgain = Ended - 1;

    private readonly List<string> _names = [];
    private (ulong Saver, TimeSpan Since) _wait;
    private uint _save;
    private volatile SavedResult? _own;

    /// <summary>The last record of this run, once the worker has shut down or has begun the next.</summary>
    private volatile RecordView? _last;

    /// <summary>Occurs when a save is known to be done.</summary>
    public event Action? Confirmed;

    /// <summary>Whether this worker is the saver.</summary>
    public bool Saves => Record.Self.Stage == RunStage.Saver;

    /// <summary>Whether this worker must write the current save.</summary>
    public bool IsDue => Saves && !Has(_save);

    /// <summary>Whether only the saver runs the rest of the program.</summary>
    public bool HasStandbys { get; private set; }

    /// <summary>Whether the saver has confirmed a save, or has released the others.</summary>
    public bool IsSettled => Record.Saved is not null;

    /// <summary>Whether the saver begins another run, so that all workers need its weights.</summary>
    public bool GoesOn => Has(TrainsAgain);

    /// <summary>Whether peers still lack the result, the news of a save, or the weights for the next run.</summary>
    public bool IsNeeded => end.IsNeeded || (Record is var record && record.Live.Any(peer => peer.Stage == RunStage.Standby
        && (peer.KnownSaves < record.Saved?.Saves.Length || (!peer.HoldsModel && record.Self.HoldsModel && GoesOn))));

    /// <summary>The worker that has saved and the path, or else the worker that is to save.</summary>
    public (string Worker, string? Path) Saver => (_own ?? Record.Saved) is { } saved
        ? (saved.Worker, saved.Path is "" ? null : saved.Path)
        : (EndRules.SaverIn(Record) is { Stage: RunStage.Saver } saver ? saver.Name : end.Announcement!.Name, null);

    private RecordView Record => _last ?? end.Record;

    /// <summary>Begins a save.</summary>
    public void Begin(string path)
    {
        _names.Add(Path.GetFileName(Path.TrimEndingDirectorySeparator(path)));
        _save = (uint)NameHash.Of($"{_names.Count(_names[^1].Equals)} {_names[^1]}");
        _wait = default;
        if (Saves && !HasStandbys && _last is null)
            end.Apply(EndEvent.SaveIsDue);
    }

    /// <summary>Waits until the current save is confirmed or <see cref="IsDue"/>. Returns false after <paramref name="limit"/>.</summary>
    public bool TryAwaitTurn(TimeSpan limit) => HasStandbys || TryAwait(() => Has(_save), EndRequest.TimeToEnd, limit);

    /// <summary>
    /// Waits as long as the saver runs the rest of the program. Returns <see cref="Returns"/> if this worker is the saver, replaces it,
    /// or follows it into another run; null if <paramref name="limit"/> expires; otherwise, the exit code of this process.
    /// </summary>
    public int? StandBy(TimeSpan limit)
    {
        HasStandbys = true;
        if (Saves)
            return Returns;
        heartbeats.Liveness.AwaitSilent(true);
        context.Log.Once("stands by")?.StandsBy(Saver.Worker);
        if (!TryAwait(() => GoesOn || Has(Ended) || (IsSettled && !Record.AnyIs(RunStage.Saver)), TimeSpan.MaxValue, limit))
            return null;
        if (Saves || GoesOn)
            return Returns;
        if (Has(Ended))
            return 0;
        context.Log.Visible.SaverLostAfterSave(Saver.Worker);
        return 1;
    }

    /// <summary>Ends the wait of the workers that stand by. A saver that shuts down without this call counts as lost.</summary>
    public void Release(bool trainsAgain) => Publish("", trainsAgain ? TrainsAgain : Ended);

    /// <inheritdoc cref="ResultFile.TemporaryFor"/>
    public string TemporaryFor(string path) => file.TemporaryFor(path);

    /// <summary>Confirms the current save, and returns where the model is.</summary>
    /// <param name="path">The file or folder of the final model; empty if the program does not tell it.</param>
    /// <param name="written">The file or folder to move there; null if the model has been written in place.</param>
    public string Confirm(string path, string? written)
    {
        string chosen = written is null ? path : file.Claim(path, written, end.Result!.Id);
        string shown = written is null ? path : Path.GetFullPath(chosen);
        if (chosen != path)
            context.Log.Visible.SavesBeside(path, chosen);
        else if (context.Peers.Count > 0 && written is not null)
            context.Log.Visible.SavesTo(shown);
        if (!Record.Self.HoldsModel)
            context.Log.Visible.SavesOwnWeights();
        Publish(shown, _save);
        Confirmed?.Invoke();
        return chosen;
    }

    /// <summary>Lets the next worker take the role, because this one has failed to write.</summary>
    /// <remarks>A worker that stands by would repeat the whole rest of the program, so an error there is final.</remarks>
    public void Fail()
    {
        if (_last is null && !HasStandbys)
            end.Apply(EndEvent.SaveFailed);
    }

    /// <summary>Ends this worker's part, because it shuts down or trains on. That confirms nothing.</summary>
    public void End()
    {
        _last = Record;
        file.Close();
    }

    private bool Has(uint save) => Record.Saved?.Saves.Contains(save) is true;

    private void Publish(string path, uint save)
    {
        var saved = new SavedResult(end.Result!.Id, context.Name, path, [save]);
        _own = _own?.Join(saved) ?? saved;
        if (_last is null)
            heartbeats.Publish(saved);
    }

    /// <summary>Waits until a peer has done the work, or this worker is the saver. Each peer ahead of it has a timeout.</summary>
    private bool TryAwait(Func<bool> isDone, TimeSpan timeout, TimeSpan limit)
    {
        while (!Saves && !IsOver())
        {
            // A goodbye brings the confirmation together with the vacancy, so the record must be read before the condition.
            RecordView record = Record;
            if (isDone())
            {
                Confirmed?.Invoke();
                break;
            }

            WorkerEntry saver = EndRules.SaverIn(record);
            _wait = _wait.Saver == saver.Id ? _wait : (saver.Id, context.Now + (saver.HoldsModel ? default : context.Deadline));
            if (end.Apply(EndEvent.SaveIsDue, record) == RunStage.Saver)
            {
                context.Log.Visible.StepsInAsSaver();
            }
            else if (IsLate())
            {
                context.Log.Visible.SaverIsLate(saver.Name, timeout.TotalMinutes);
                end.TimedOut = [.. end.TimedOut, saver.Id];
            }
            else if (!block(() => IsOver() || isDone() || IsLate() || EndRules.SaverIn(Record).Id != saver.Id, limit))
            {
                return false;
            }
        }

        return true;

        bool IsOver() => _last is not null || context.IsClosing;

        bool IsLate() => context.Now - _wait.Since > timeout;
    }
}
