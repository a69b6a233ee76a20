using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;

namespace Dpwa.Run.Ending;

/// <summary>
/// This worker's part in saving the final model. For each save that the program asks for, the elected worker writes and then confirms
/// it. The others wait for that confirmation, so the next one steps in if the first fails, dies or exits.
/// </summary>
/// <remarks>
/// Workers recognize a save by its file name and by how often they have used that name, because their folders may differ and a program
/// may do some saves on one worker only. In a program that believes that it runs alone, the others <see cref="StandBy"/> instead.
/// </remarks>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">The record.</param>
/// <param name="file">Chooses the path.</param>
/// <param name="block">Blocks the caller until a condition holds. Returns false if it does not within a limit.</param>
internal sealed class Saving(WorkerContext context, Heartbeats heartbeats, ResultFile file, Func<Func<bool>, TimeSpan, bool> block)
{
    /// <summary>The result of <see cref="StandBy"/> in a worker that returns to its program.</summary>
    public const int Returns = -1;

    /// <summary>The reserved keys of saves by which the saver tells that its program has ended, or begins another run.</summary>
    private const uint Ended = uint.MaxValue, TrainsAgain = Ended - 1;

    /// <summary>How long a worker waits for the saver, whose program may evaluate or upload the model before it saves.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(10);

    private readonly Dictionary<string, int> _uses = new(StringComparer.Ordinal);

    /// <summary>The savers that have kept this worker waiting too long.</summary>
    private readonly HashSet<string> _late = new(StringComparer.Ordinal);
    private RecordView _record = heartbeats.View;
    private (string Saver, TimeSpan Until) _wait;
    private TimeSpan _stepsInAt;
    private uint _save;
    private volatile SavedResult? _own;
    private volatile bool _isOver;

    /// <summary>Occurs when a save is known to be done.</summary>
    public event Action? Confirmed;

    /// <summary>Whether this worker is the one that saves.</summary>
    public bool Saves => Record.Self.Saves;

    /// <summary>Whether this worker must write the current save.</summary>
    public bool IsDue => Saves && !Has(_save);

    /// <summary>Whether only the saver runs the rest of the program.</summary>
    public bool HasStandbys { get; private set; }

    /// <summary>Whether the saver has confirmed a save, or has released the others.</summary>
    public bool IsSettled => Saved is not null;

    /// <summary>Whether the saver begins another run, so that all workers need its weights.</summary>
    public bool GoesOn => Has(TrainsAgain);

    /// <summary>Whether released peers still lack the weights or the news. This worker may be their only route.</summary>
    public bool IsNeeded => GoesOn
        ? Record.Self.HoldsModel && Record.Live.Any(peer => peer.Seal.Exists && !peer.HoldsModel)
        : Saves && Has(Ended) && Record.AnyIs(RunStage.Agreed);

    /// <summary>The worker that has saved and the path, or else the worker that is to save.</summary>
    public (string Worker, string? Path) Saver => (_own ?? Saved) is { } saved
        ? (saved.Worker, saved.Path.Length == 0 ? null : saved.Path)
        : (SaverElection.SaverIn(Record).Name, null);

    private SavedResult? Saved => Record is var record && record.Saved?.Seal >= record.Self.Seal ? record.Saved : null;

    private bool IsOver => _isOver || context.IsClosing;

    /// <summary>The record of this run. The worker's may belong to the next one by now.</summary>
    private RecordView Record => _isOver ? _record : heartbeats.View;

    /// <summary>Begins a save.</summary>
    public void Begin(string path)
    {
        string name = Path.GetFileName(Path.TrimEndingDirectorySeparator(path));
        _uses[name] = _uses.GetValueOrDefault(name) + 1;
        _save = (uint)NameHash.Of($"{_uses[name]} {name}");

        // A higher rank has committed only if it has given up on this worker, and it keeps the role.
        RecordView record = Record;
        if (Saves && record.Live.Any(peer => peer.Saves && peer.Seal == record.Self.Seal && record.Self.Precedes(peer)))
            Fail();
        _wait = (SaverIn(Record).Name, context.Now + MaxWait);

        // Workers reach a save at about the same time, and must hear of each other before one of them steps in.
        _stepsInAt = context.Now + heartbeats.Interval;
    }

    /// <summary>
    /// Waits until the current save is confirmed or <see cref="IsDue"/>. Returns false if <paramref name="limit"/> expires first.
    /// </summary>
    public bool TryAwaitTurn(TimeSpan limit)
    {
        if (IsOver || Saves || HasStandbys)
            return true;
        while (!IsDecided())
        {
            heartbeats.Publish(self => self with { Stage = RunStage.Agreed });
            var left = TimeSpan.FromTicks(Math.Max(0, (_wait.Until - context.Now).Ticks));
            bool isLast = limit < TimeSpan.Zero || left <= limit;
            if (block(IsDecided, isLast ? left : limit))
                break;
            if (!isLast)
                return false;
            GiveUpOnSaver();
        }

        if (!IsOver)
            EndWait(Has(_save));
        return true;
    }

    /// <summary>
    /// Waits as long as the saver runs the rest of the program. Returns <see cref="Returns"/> if this worker is the saver, replaces it,
    /// or follows it into another run; null if <paramref name="limit"/> expires; otherwise, the exit code of this process.
    /// </summary>
    public int? StandBy(TimeSpan limit)
    {
        if (!HasStandbys)
            Begin("");
        HasStandbys = true;
        if (Saves)
            return Returns;

        _save = Ended;
        heartbeats.AwaitSilent(true);
        heartbeats.Publish(self => self with { Stage = RunStage.Agreed });
        context.Log.Once("stands by")?.StandsBy(Saver.Worker);
        if (!block(() => GoesOn || IsDecided(), limit))
            return null;
        EndWait(IsSettled);
        if (Saves || GoesOn)
            return Returns;
        if (Has(Ended))
            return 0;
        context.Log.Visible.SaverLostAfterSave(Saver.Worker);
        return 1;
    }

    /// <summary>Ends the wait of the workers that stand by. A saver that shuts down without this call counts as lost.</summary>
    public void Release(bool trainsAgain) =>
        heartbeats.Publish(new SavedResult(Record.Self.Seal, context.Name, "", [trainsAgain ? TrainsAgain : Ended]));

    /// <inheritdoc cref="ResultFile.TemporaryFor"/>
    public string TemporaryFor(string path) => file.TemporaryFor(path);

    /// <summary>Confirms the current save, and returns where the model is.</summary>
    /// <param name="path">The file or folder of the final model; empty if the program does not tell it.</param>
    /// <param name="written">The file or folder to move there; null if the model has been written in place.</param>
    public string Confirm(string path, string? written)
    {
        string chosen = written is null ? path : file.Claim(path, written), shown = written is null ? path : Path.GetFullPath(chosen);
        if (chosen != path)
            context.Log.Visible.SavesBeside(path, chosen);
        else if (context.Peers.Count > 0 && written is not null)
            context.Log.Visible.SavesTo(shown);

        WorkerEntry self = Record.Self;
        if (!self.HoldsModel)
            context.Log.Visible.SavesOwnWeights();
        var saved = new SavedResult(self.Seal, self.Name, shown, [_save]);
        _own = _own?.Join(saved) ?? saved;
        if (!_isOver)
            heartbeats.Publish(saved);
        Confirmed?.Invoke();
        return chosen;
    }

    /// <summary>Lets the next worker step in, because this one has failed to write.</summary>
    /// <remarks>A worker that stands by would repeat the whole rest of the program, so an error there is final.</remarks>
    public void Fail()
    {
        if (!_isOver && !HasStandbys)
            heartbeats.Publish(self => self with { Stage = RunStage.Returned, Saves = false });
    }

    /// <summary>Ends this worker's part, because it shuts down or trains on. That confirms nothing.</summary>
    public void End()
    {
        _record = Record;
        _isOver = true;
        file.Close();
    }

    private bool Has(uint save) => Saved?.Saves.Contains(save) is true;

    private bool IsDecided()
    {
        RecordView record = Record;
        return IsOver || Has(_save) || (SaverIn(record) == record.Self && (record.Live.Length == 0 || context.Now >= _stepsInAt));
    }

    private WorkerEntry SaverIn(RecordView record) =>
        SaverElection.SaverIn(record with { Live = [.. record.Live.Where(peer => !_late.Contains(peer.Name))] });

    /// <summary>Ends the wait for a saver. One that has stepped in meanwhile, or is still collecting, gets another.</summary>
    private void GiveUpOnSaver()
    {
        if (SaverIn(heartbeats.View) is { Stage: not (RunStage.Collecting or RunStage.Fetching) } saver
            && saver.Name == _wait.Saver && _late.Add(_wait.Saver))
            context.Log.Visible.SaverIsLate(_wait.Saver, MaxWait.TotalMinutes);
        _wait = (SaverIn(heartbeats.View).Name, context.Now + MaxWait);
    }

    private void EndWait(bool isConfirmed)
    {
        heartbeats.Publish(self => self with { Stage = RunStage.Returned, Saves = !isConfirmed });
        if (isConfirmed)
            Confirmed?.Invoke();
        else
            context.Log.Visible.StepsInAsSaver();
    }
}
