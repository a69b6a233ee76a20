using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Microsoft.Extensions.Logging;

namespace Dpwa.FinalMerge;

/// <summary>
/// This worker's part in saving the final model. For each save that the program asks for, the saver writes and then confirms
/// it. The others wait for that confirmation, so the next one takes the role if the first fails, dies or exits.
/// </summary>
/// <remarks>
/// Workers recognize a save by its file name and by how often they have used that name, because their folders may differ and a program
/// may do some saves on one worker only. In a program that believes that it runs alone, the others <see cref="StandBy"/> instead.
/// </remarks>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">The membership table.</param>
/// <param name="end">The end of the run, which has a result.</param>
/// <param name="file">Chooses the path.</param>
/// <param name="block">Blocks the caller until a condition holds. Returns false if it does not within a limit.</param>
internal sealed class Saving(
    WorkerContext context, Heartbeats heartbeats, EndProtocol end, ResultFile file, Func<Func<bool>, TimeSpan, bool> block)
{
    /// <summary>The result of <see cref="StandBy"/> in a worker that returns to its program.</summary>
    public const int Returns = -1;

    /// <summary>The reserved key of a save by which the saver tells that its program has ended.</summary>
    private const uint Ended = uint.MaxValue;

    /// <summary>The reserved key of a save by which the saver tells that its program begins another run.</summary>
    private const uint TrainsAgain = Ended - 1;

    /// <summary>The file names of the saves so far.</summary>
    private readonly List<string> _names = [];

    /// <summary>The level at which saves are logged. It is lower under a launcher, whose summary names the path.</summary>
    public LogLevel LevelOfSaves { get; init; } = LogLevel.Information;

    /// <summary>The key by which all workers recognize the current save.</summary>
    private uint _save;

    /// <summary>The ID of the peer whose save this worker waits for, or 0.</summary>
    private ulong _awaitedSaver;
    private TimeSpan _awaitedSince;

    private bool _hasFailed;

    /// <summary>The saves that this worker has confirmed itself.</summary>
    private volatile SavedResult? _own;

    /// <summary>The last membership table of this run, once the worker has shut down or has begun the next.</summary>
    private volatile MergeView? _last;

    /// <summary>Occurs when a save is known to be done.</summary>
    public event Action? Confirmed;

    /// <summary>Occurs when this worker has failed to write.</summary>
    public event Action? Failed;

    /// <summary>Whether this worker is the saver.</summary>
    public bool Saves => View.Self.Stage == RunStage.Saver;

    /// <summary>Whether this worker must write the current save.</summary>
    public bool IsDue => Saves && !Has(_save);

    /// <summary>Whether only the saver runs the rest of the program.</summary>
    public bool HasStandbys { get; private set; }

    /// <summary>Whether the saver has confirmed a save, or has released the others.</summary>
    public bool IsSettled => View.Saved is not null;

    /// <summary>Whether the program has begun a save.</summary>
    public bool HasBegun => _names.Count > 0;

    /// <summary>Whether this worker has shut down, or has begun the next run.</summary>
    public bool IsOver => _last is not null || context.IsClosing;

    /// <summary>Whether the saver begins another run, so that all workers need its weights.</summary>
    public bool GoesOn => Has(TrainsAgain);

    /// <summary>Whether this worker has stood by, and now repeats the saver's program up to the next run.</summary>
    public bool Follows => HasStandbys && !Saves && GoesOn;

    /// <summary>Whether this worker has failed to write, no save is confirmed, and no peer is left to take over.</summary>
    public bool HaveAllFailed
    {
        get
        {
            if (!_hasFailed || Saver.Path is not null)
                return false;
            bool hasSuccessor = View.Awaited.Any(peer => peer.Stage is RunStage.Finished or RunStage.Standby or RunStage.Saver);
            return !CanFailOver || !hasSuccessor;
        }
    }

    /// <summary>The random number by which all workers know the final model.</summary>
    public uint ModelId { get; } = end.Result!.Id.Nonce;

    /// <summary>Whether peers still lack the result, the news of a save, or the weights for the next run.</summary>
    public bool IsNeeded => end.IsNeeded || IsNeededByStandby();

    /// <summary>The worker that has saved and the path, or else the worker that is to save.</summary>
    public (string Worker, string? Path) Saver
    {
        get
        {
            SavedResult? saved = _own ?? View.Saved;
            if (saved is not null)
                return (saved.Worker, saved.Path is "" ? null : saved.Path);
            if (EndRules.SaverIn(View) is { Stage: RunStage.Saver } saver)
                return (saver.Name, null);
            return (end.Announcement!.Name, null);
        }
    }

    private MergeView View => _last ?? end.View;

    /// <summary>Whether the peers wait for each save, so that one of them can take it over.</summary>
    private bool CanFailOver => _last is null && !HasStandbys;

    /// <summary>Begins a save.</summary>
    public void Begin(string path)
    {
        string name = Path.GetFileName(Path.TrimEndingDirectorySeparator(path));
        _names.Add(name);
        int timesUsed = _names.Count(name.Equals);
        _save = (uint)NameHash.Of($"{timesUsed} {name}");
        _awaitedSaver = 0;

        // While the program was busy, a peer may have given up on this saver and taken the role.
        if (Saves && CanFailOver)
            end.Apply(EndEvent.SaveIsDue);
    }

    /// <summary>Waits until the current save is confirmed or <see cref="IsDue"/>. Returns false after <paramref name="limit"/>.</summary>
    public bool TryAwaitTurn(TimeSpan limit)
    {
        if (HasStandbys)
            return true;
        return TryAwait(() => Has(_save), EndRequest.TimeToEnd, limit);
    }

    /// <summary>
    /// Waits as long as the saver runs the rest of the program. Returns <see cref="Returns"/> if this worker is the saver, replaces it,
    /// or follows it into another run; null if <paramref name="limit"/> expires; otherwise, the exit code of this process.
    /// </summary>
    public int? StandBy(TimeSpan limit)
    {
        HasStandbys = true;
        if (Saves)
            return Returns;
        end.Members.IsStandingBy = true;
        context.Log.Once("stands by")?.StandsBy(Saver.Worker);
        if (!TryAwait(IsSaverDone, timeout: TimeSpan.MaxValue, limit))
            return null;
        if (Saves || GoesOn)
            return Returns;
        if (Has(Ended))
            return 0;
        context.Log.SaverLostAfterSave(Saver.Worker);
        return 1;
    }

    /// <summary>Ends the wait of the workers that stand by. A saver that shuts down without this call counts as lost.</summary>
    public void Release(bool trainsAgain) => Publish("", trainsAgain ? TrainsAgain : Ended);

    /// <inheritdoc cref="ResultFile.TemporaryFor"/>
    public string TemporaryFor(string path) => file.TemporaryFor(path);

    /// <summary>Confirms the current save, and returns where the model is. A worker that <see cref="Follows"/> tells nobody.</summary>
    /// <param name="path">The file or folder of the final model; empty if the program does not tell it.</param>
    /// <param name="written">The file or folder to move there; null if the model has been written in place.</param>
    public string Confirm(string path, string? written)
    {
        if (Follows)
        {
            if (written is not null)
                ResultFile.Replace(path, written);
            return path;
        }

        string chosen = path;
        string shown = path;
        if (written is not null)
        {
            chosen = file.Claim(path, written, end.Result!.Id, end.Result.Samples.Read);
            shown = Path.GetFullPath(chosen);
            if (chosen != path)
                context.Log.SavesBeside(path, chosen);
            else if (context.Peers.Count > 0)
                context.Log.SavesTo(LevelOfSaves, shown);
        }

        if (!View.Self.HoldsModel)
            context.Log.SavesOwnWeights();
        Publish(shown, _save);
        Confirmed?.Invoke();
        return chosen;
    }

    /// <summary>Lets the next worker take the role, because this one has failed to write.</summary>
    /// <remarks>A worker that stands by would repeat the whole rest of the program, so an error there is final.</remarks>
    public void Fail()
    {
        if (CanFailOver)
            end.Apply(EndEvent.SaveFailed);
        _hasFailed = !Follows;
        Failed?.Invoke();
    }

    /// <summary>Ends this worker's part, because it shuts down or trains on. That confirms nothing.</summary>
    public void End()
    {
        _last = View;
        file.Close();
    }

    private bool Has(uint save) => View.Saved?.Saves.Contains(save) is true;

    /// <summary>Returns true if the saver has released its standbys, or has vanished after a save.</summary>
    private bool IsSaverDone()
    {
        if (GoesOn || Has(Ended))
            return true;
        return IsSettled && !View.AnyIs(RunStage.Saver);
    }

    private bool IsNeededByStandby()
    {
        MergeView view = View;
        WorkerEntry[] standbys = Array.FindAll(view.Awaited, peer => peer.Stage == RunStage.Standby);
        if (standbys.Any(peer => peer.KnownSaves < view.Saved?.Saves.Length))
            return true;
        return standbys.Any(peer => !peer.HoldsModel) && view.Self.HoldsModel && GoesOn;
    }

    private void Publish(string path, uint save)
    {
        var saved = new SavedResult(end.Result!.Id, context.Name, path, [save]);
        _own = _own?.Join(saved) ?? saved;
        if (_last is null)
            heartbeats.Publish(saved);
    }

    /// <summary>Waits until a peer has done the work, or this worker has become the saver.</summary>
    /// <param name="isDone">Returns true once a peer has done the work.</param>
    /// <param name="timeout">The time that each saver gets before the next in line replaces it.</param>
    /// <param name="limit">The time after which this call returns false. The next call continues the wait.</param>
    private bool TryAwait(Func<bool> isDone, TimeSpan timeout, TimeSpan limit)
    {
        while (!Saves && !IsOver)
        {
            // A saver that shuts down sends its confirmation and its departure in one message. The membership table is read
            // before the condition, so that this worker cannot see only the departure, and save again.
            MergeView view = View;
            if (isDone())
            {
                Confirmed?.Invoke();
                return true;
            }

            WorkerEntry saver = EndRules.SaverIn(view);
            StartTimeoutOf(saver);
            RunStage stage = end.Apply(EndEvent.SaveIsDue, view);
            if (stage == RunStage.Saver)
            {
                context.Log.StepsInAsSaver();
                continue;
            }

            if (IsLate())
            {
                context.Log.SaverIsLate(saver.Name, timeout.TotalMinutes);
                end.GiveUpOn(saver);
                continue;
            }

            bool hasNews = block(() => IsOver || isDone() || IsLate() || EndRules.SaverIn(View).Id != saver.Id, limit);
            if (!hasNews)
                return false;
        }

        return true;

        bool IsLate() => context.Now - _awaitedSince > timeout;
    }

    /// <summary>Starts the timeout of a saver, unless it is running already.</summary>
    private void StartTimeoutOf(WorkerEntry saver)
    {
        if (_awaitedSaver == saver.Id)
            return;
        _awaitedSaver = saver.Id;
        _awaitedSince = context.Now;

        // A successor that has kept its own weights gets more time, because it must first obtain the final model.
        if (!saver.HoldsModel)
            _awaitedSince += context.Deadline;
    }
}
