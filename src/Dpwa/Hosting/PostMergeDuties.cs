using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Training;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>A worker's duties after the final merge, until it shuts down or trains again.</summary>
/// <remarks>
/// The program is back in control, but the model is not safe until it is saved. So the saver may keep a rescue copy, each
/// worker tells its launcher how the saving stands, and none shuts down while peers or the relay still need it.
/// </remarks>
internal sealed class PostMergeDuties
{
    private readonly WorkerContext _context;
    private readonly Heartbeats _heartbeats;
    private readonly WorkerStart _start;
    private readonly IWaiter _waiter;
    private readonly EndWatch _watch;
    private readonly EndReport _report;
    private readonly RescueCheckpoint _rescue;
    private readonly TimeSpan _endedAt;

    /// <summary>Whether the worker trains again. The program may still save the old result, but no longer reports it.</summary>
    private bool _isSuperseded;

    /// <summary>Creates the <see cref="Result"/>, with its summary.</summary>
    public PostMergeDuties(
        WorkerContext context, Heartbeats heartbeats, WorkerStart start, IWaiter waiter, EndWatch watch, EndProtocol end, EndReport report,
        FinalOffer offer, RescueCheckpoint rescue, bool endsRun)
    {
        _context = context;
        _heartbeats = heartbeats;
        _start = start;
        _waiter = waiter;
        _watch = watch;
        _report = report;
        _rescue = rescue;
        _endedAt = context.Now;
        End = end;
        Offer = offer;
        EndsRun = endsRun;
        offer.Uploaded = share => start.Launcher?.WriteUpload(share);

        string? endedBy = watch.EndedBy ?? end.View.Saved?.Worker;
        Result = new MergeResult(context.Name, end.Result is null ? null : NewSaving())
        {
            ExitCode = endsRun && endedBy is null ? 1 : 0,
            HasStaleAverages = report.HasStaleAverages,
            NeedsLiveModel = () => NeedsLiveModel,
        };
        Saving?.Confirmed += Result.DeleteRescueFile;
        Saving?.Confirmed += Settle;
        Saving?.Failed += RescueUnsavedModel;
        Summarize(endedBy);
        Result.HasMissedEnd = HasMissedEnd();
    }

    public MergeResult Result { get; }

    public EndProtocol End { get; }

    public FinalOffer Offer { get; }

    /// <summary>Whether this worker's next step starts a new run. It is false if the worker has only left.</summary>
    public bool EndsRun { get; }

    /// <summary>Whether the program has already waited in <see cref="LingerAsync"/>, so that closing the worker does not.</summary>
    public bool HasLingered { get; private set; }

    /// <summary>The worker that has the final model if this one has kept its own weights; otherwise, null.</summary>
    public string? OtherSaver => !Result.HasFinalModel && Saving is { Saves: false } saving ? saving.Saver.Worker : null;

    /// <summary>Whether this worker has kept its own weights, but now replaces the saver, or follows it into another run.</summary>
    public bool NeedsFinalModel => !Result.HasFinalModel && Saving is { } saving && (saving.Saves || saving.GoesOn);

    /// <summary>Whether a later job may continue the run. A worker that has missed the end knows that only from its peers.</summary>
    public bool IsUnfinished => Result.Summary.Outcome == RunOutcome.AlreadyEnded ? _watch.KnowsOfSuspension : !Result.Summary.IsFinal;

    private Saving? Saving => Result.Saving;

    private bool NeedsLiveModel => Saving is { IsOver: false } && (Offer.IsForRelay || IsRescueDue || _start.Pulled is not null);

    /// <summary>Whether the program might never save the final model. It may fail, or save in a way that Dpwa does not see.</summary>
    private bool IsRescueDue =>
        Saving is { Saves: true, IsSettled: false, HasBegun: false } && (Saving.HasStandbys || IsUnexpectedSaver);

    /// <summary>Whether this worker is to save, but has not started the run. Its program may have read the role only once.</summary>
    private bool IsUnexpectedSaver => Result is { Saves: true, Summary.IsFinal: true } && !_start.StartsRun;

    private bool HasLingeredLong => _context.Now > _endedAt + _context.Options.Timeout;

    /// <summary>
    /// The workers that have not accepted this worker's final model. A large cluster's membership table omits those that have.
    /// </summary>
    private IEnumerable<string> Away =>
        _heartbeats.View.All.Where(entry => entry.Accepted != End.Result!.Id.Nonce).Select(entry => entry.Name);

    /// <summary>Updates the summary in the <see cref="Result"/>, and offers the final model to the relay.</summary>
    public void Summarize(string? endedBy)
    {
        MembershipSnapshot members = _heartbeats.ViewWithCounts();
        Result.HasFinalModel = members.Self.HoldsModel;
        Result.Summary = _report.Summarize(members, endedBy);
        Offer.Set(End.Result, Result.Summary.IsFinal);
    }

    /// <summary>Passes the summary to the launcher and to the log. A suspended run leaves a marker for the next job.</summary>
    public void Report()
    {
        RunSummary summary = Result.Summary;
        bool launcherPrints = TryTellLauncher();
        _report.Log(summary, launcherPrints, isSaver: Result.Saves);
        if (summary.IsSuspended && _start.Shard.WorldSize > 1)
            _watch.MarkSuspended(Saving!.Saver.Worker);
    }

    /// <summary>
    /// Makes the saver's live weights the final model, for the relay and for the rescue file. A program may have loaded its best weights
    /// since the merge, so this happens when it finishes its training, and again before each save.
    /// </summary>
    public void KeepFinalModel()
    {
        if (!NeedsLiveModel)
            return;
        Offer.TakeLiveModel();
        if (IsRescueDue)
            NoteRescueFile(_rescue.TrySaveLiveModel());
    }

    /// <inheritdoc cref="Saving.Release"/>
    public void ReleaseStandbys(bool trainsAgain)
    {
        if (Saving is not { Saves: true } saving)
            return;

        if (trainsAgain)
        {
            // The program has passed its saves without failing, so neither the relay nor the summary needs a copy of this model.
            Offer.Withdraw();
            Result.DeleteRescueFile();
        }
        else if (Result.RescueFile is null && !saving.IsSettled)
        {
            // A program that has failed in its last evaluation has not come as far as KeepFinalModel.
            NoteRescueFile(_rescue.TrySaveSharedState());
        }

        saving.Release(trainsAgain);
    }

    /// <summary>Waits while peers or the relay still need this worker. Returns false if <paramref name="limit"/> expires.</summary>
    public async ValueTask<bool> LingerAsync(WaitUntil wait, TimeSpan limit)
    {
        HasLingered = true;
        long lastBeat = -1;
        while (!MayShutDown())
        {
            // Only news from the heartbeats can end the wait. If they have stopped, it would last forever.
            long beat = _heartbeats.View.Self.Heartbeat;
            if (beat <= lastBeat)
                break;
            lastBeat = beat;

            if (HasLingeredLong && Saving!.IsNeeded)
                _context.Log.Once("lingers")?.StaysForPeers();
            if (limit != Timeout.InfiniteTimeSpan)
                return await WatchAsync(wait, MayShutDown, limit).ConfigureAwait(false);
            await WatchAsync(wait, MayShutDown, 2 * _context.Options.Timeout).ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>Ends the saving of a worker that shuts down or trains on.</summary>
    public void Close()
    {
        // The next worker in line may have exited without trying to save.
        RescueUnsavedModel();

        // A program with the low-level calls has none after the merge at which to keep the model.
        if (IsUnexpectedSaver && Saving is { IsSettled: false } && !_isSuperseded && Result.RescueFile is null)
            NoteRescueFile(_rescue.TrySaveSharedState());
        Settle();
        Saving?.End();
    }

    /// <summary>Ends the saving and the reports, because the worker trains again.</summary>
    public void Supersede()
    {
        Close();
        _context.Options.HeldRank?.Report(null);
        Offer.Withdraw();
        _watch.UnmarkSuspended();
        _start.Memory?.BeginTraining(EndsRun ? _heartbeats.Id.NextNumber : _heartbeats.Id.Number);
        _isSuperseded = true;
    }

    private bool HasMissedEnd()
    {
        // A worker that was told to leave does not expect the final model, and its program has to shut down in order.
        if (End.Request.IsLeaving)
            return false;

        // If the saver exits before a late worker has its model, that worker merges alone.
        bool hasMergedNothing = Result.Summary is { Outcome: RunOutcome.Incomplete, HasLostFinalModel: true, SamplesRead: 0 };
        return Result.Summary.Outcome == RunOutcome.AlreadyEnded || End.IsLeftBehind || hasMergedNothing;
    }

    private bool MayShutDown()
    {
        if (Saving is null)
            return true;

        // A preempted worker waits only briefly for its peers. It stays longer for a relay that it can reach.
        bool isLeaving = End.Request.IsLeaving || StopSignal.Cancels(Result.Cancellation);
        bool isOutOfTime = isLeaving && HasLingeredLong;
        if (Saving.IsNeeded && !isOutOfTime)
            return false;
        if (Offer.IsAwaited(isOutOfTime))
            return false;
        CountUpload();
        return true;
    }

    /// <summary>Adds the wait for the relay to the summary, which the launcher prints only after this worker has exited.</summary>
    private void CountUpload()
    {
        if (Result.Summary.UploadTime == Offer.UploadTime)
            return;
        Result.Summary = Result.Summary with { UploadTime = Offer.UploadTime };
        TryTellLauncher();
    }

    private Saving NewSaving()
    {
        // A token belongs to one run even if all its workers are replaced, so it identifies the run better than the ID.
        uint run = _context.Options.HasToken
            ? (uint)NameHash.Of(TrainingSeries.NameOnDisk(_context.Options)) + _heartbeats.Id.Number
            : _heartbeats.Id.Value;
        var file = new ResultFile(
            _context.Name, run, HasMetNobody(), MayAnotherModelFollow, pause: () => Block(static () => false, EndProtocol.ShortPause));
        return new Saving(_context, _heartbeats, End, file, Block)
        {
            LevelOfSaves = _start.Launcher is null ? LogLevel.Information : LogLevel.Debug,
        };
    }

    /// <summary>Returns true if peers may have finished and saved the run without this worker's knowledge.</summary>
    private bool HasMetNobody()
    {
        // A relay that keeps the run admits nobody once the model is saved, so that cannot have happened.
        if (Offer.SavedByRelay is not null || _start.Pulled is not null)
            return false;
        bool expectsPeers = _context.Peers.Count > 0 || _start.Shard.WorldSize > 1;
        return expectsPeers && !_heartbeats.View.Peers.Any(peer => peer.HasJoined);
    }

    /// <summary>Returns true if a peer may still save a model of this run; otherwise, false.</summary>
    private bool MayAnotherModelFollow()
    {
        if (_isSuperseded || _context.Peers.Count == 0)
            return false;
        if (Away.Any() || !Result.Summary.IsFinal)
            return true;

        // A standby that has neither left nor heard of a save may still take over.
        return _heartbeats.View.All.Any(entry => entry is { Stage: RunStage.Standby, KnownSaves: 0 });
    }

    private void NoteRescueFile(string? path)
    {
        Result.RescueFile = path ?? Result.RescueFile;
        TryTellLauncher();
    }

    /// <summary>Writes the rescue file if this worker has failed to save, and no other has saved or is left to try.</summary>
    private void RescueUnsavedModel()
    {
        if (_isSuperseded || Saving is not { HaveAllFailed: true } || Result.HaveSavesFailed)
            return;
        Result.HaveSavesFailed = true;
        NoteRescueFile(Result.RescueFile ?? _rescue.TrySaveSharedState());
        if (Result.RescueFile is { } path)
            _context.Log.RescuesUnsavedModel(path);
    }

    /// <summary>Tells the launcher how the saving stands, and leaves a marker so that absent workers do not train again.</summary>
    private void Settle()
    {
        if (_isSuperseded)
            return;
        TryTellLauncher();
        if (!Result.CompletesRun)
            return;

        // Without a confirmed save, only the launcher learns whether the program succeeds. If there is a relay, the
        // launcher tells it, so a marker would be premature.
        if (_context.Peers.Relay is null || Result.Summary.SavedTo is not null)
            _watch.MarkEnded(Away, Saving!.Saver.Worker);
    }

    /// <summary>Returns true if a launcher has the summary, and will print it.</summary>
    private bool TryTellLauncher()
    {
        _context.Options.HeldRank?.Report(Result.Summary.IsFinal ? Result.Summary : null);
        return _start.Launcher?.TryWriteSummary(_heartbeats.Id.Value, _context.Name, Result, IsUnfinished) is true;
    }

    private bool Block(Func<bool> holds, TimeSpan limit) => WatchAsync(_waiter.Block, holds, limit).AsTask().Result;

    /// <summary>Waits for a condition that depends on the membership table.</summary>
    private async ValueTask<bool> WatchAsync(WaitUntil wait, Func<bool> holds, TimeSpan limit)
    {
        _heartbeats.Changed += _waiter.Changed;
        try
        {
            return await wait(holds, limit).ConfigureAwait(false);
        }
        finally
        {
            _heartbeats.Changed -= _waiter.Changed;
        }
    }
}
