using Dpwa.Checkpoints;
using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Replication;

namespace Dpwa.Hosting;

/// <summary>A worker's duties after the final merge, until it shuts down or trains again.</summary>
/// <remarks>
/// The program is back in control, but the model is not safe until it is saved. So the saver may keep a rescue copy, each
/// worker tells its launcher how the saving stands, and none shuts down while peers or the relay still need it.
/// </remarks>
internal sealed class EndedRun
{
    private readonly WorkerParts _worker;
    private readonly ModelParts _model;
    private readonly WorkerContext _context;
    private readonly Heartbeats _heartbeats;
    private readonly RunEnd _end;
    private readonly EndReport _report;
    private readonly TimeSpan _endedAt;

    /// <summary>Creates the <see cref="Result"/>, with the given <see cref="MergeResult.ExitCode"/>.</summary>
    public EndedRun(WorkerParts worker, ModelParts model, EndReport report, int exitCode)
    {
        _worker = worker;
        _model = model;
        _context = worker.Endpoint;
        _heartbeats = worker.Heartbeats;
        _end = model.End!;
        _report = report;
        _endedAt = _context.Now;
        Result = new MergeResult(_context.Name, _end.Result is null ? null : NewSaving())
        {
            ExitCode = exitCode,
            HasStaleAverages = _end.Own.Residual is not null && worker.Loop.Progress.HasPaused,
        };
        Saving?.Confirmed += Result.DeleteRescueFile;
        Saving?.Confirmed += Settle;
    }

    public MergeResult Result { get; }

    /// <summary>Whether the worker trains again. The program may still save the old result, but no longer reports it.</summary>
    public bool IsSuperseded { get; set; }

    private Saving? Saving => Result.Saving;

    /// <summary>Whether the run needs no more training. A preempted loop without a plan only looks finished.</summary>
    private bool IsFinal => Result.Summary.IsFinal && (!_end.Request.IsLeaving || _end.Result!.Id.IsComplete);

    private bool HasLingeredLong => _context.Now > _endedAt + _context.Options.Timeout;

    /// <summary>The workers that have not accepted this worker's final model. A large cluster's record omits those that have.</summary>
    private IEnumerable<string> Away =>
        _heartbeats.View.All.Where(entry => entry.Accepted != _end.Result!.Id.Nonce).Select(entry => entry.Name);

    /// <summary>Updates the summary in the <see cref="Result"/>, and offers the final model to the relay.</summary>
    public void Summarize(string? endedBy)
    {
        MembershipSnapshot record = _heartbeats.ViewWithCounts();
        Result.HasFinalModel = record.Self.HoldsModel;
        Result.Summary = _report.Summarize(record, endedBy);
        _model.Supply.SetResult(_end.Result, IsFinal);
    }

    /// <summary>Passes the summary to the launcher and to the log.</summary>
    public void Report()
    {
        // Workers often share a terminal, so only the launcher prints the whole summary, or else the saver.
        RunSummary summary = Result.Summary;
        bool launcherPrints = TryTellLauncher();
        _report.Log(summary, isWhole: Saving is null || (Result.Saves && !launcherPrints));
    }

    /// <summary>In the saver of an unchanged program, writes the live weights to the rescue file.</summary>
    public void KeepLiveModel()
    {
        if (Saving is { Saves: true, HasStandbys: true, IsSettled: false })
            Keep(LiveTensor.Staged(_model.Parts.Live.Parameters));
    }

    /// <inheritdoc cref="Saving.Release"/>
    public void ReleaseStandbys(bool trainsAgain)
    {
        if (Saving is not { Saves: true } saving)
            return;

        using Snapshot? final = _model.Parts.Replica.LeaseNewest();
        if (trainsAgain)
        {
            // A sweep trains many times, and must not fill the disk with rescue files.
            _model.Supply.SetResult(null);
            Result.DeleteRescueFile();
        }
        else if (Result.RescueFile is null && !saving.IsSettled && final is not null)
        {
            // A program that has failed in its last evaluation has not come as far as KeepLiveModel.
            Keep(LiveTensor.Of(final));
        }

        saving.Release(trainsAgain);
    }

    /// <summary>Waits while peers or the relay still need this worker. Returns false if <paramref name="limit"/> expires.</summary>
    public async ValueTask<bool> LingerAsync(WaitUntil wait, TimeSpan limit)
    {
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
        Settle();
        Saving?.End();
    }

    private bool MayShutDown()
    {
        if (Saving is null)
            return true;

        // A preempted worker waits only briefly for its peers. It stays longer for a relay that it can reach.
        bool isLeaving = _end.Request.IsLeaving || StopSignal.Cancels(Result.Cancellation);
        bool isOutOfTime = isLeaving && HasLingeredLong;
        if (Saving.IsNeeded && !isOutOfTime)
            return false;
        return !_model.Supply.IsAwaited(_worker.Relays?.Saved, givesUp: isOutOfTime && _worker.Relays?.ReachableSince is null);
    }

    private Saving NewSaving()
    {
        // A token belongs to one run even if all its workers are replaced, so it identifies the run better than the ID.
        uint run = _context.Options.HasToken ? (uint)NameHash.Of(_context.Options.Scope) + _heartbeats.Id.Number : _heartbeats.Id.Value;
        var file = new ResultFile(
            _context.Name, run, HasMetNobody(), MayAnotherModelFollow, pause: () => Block(static () => false, RunEnd.ShortPause));
        return new Saving(_context, _heartbeats, _end, file, Block);
    }

    /// <summary>Returns true if peers may have finished and saved the run without this worker's knowledge.</summary>
    private bool HasMetNobody()
    {
        // A relay that keeps the run admits nobody once the model is saved, so that cannot have happened.
        if (_worker.Relays?.Saved is not null)
            return false;
        bool expectsPeers = _context.Peers.Count > 0 || _worker.Start.Shard.WorldSize > 1;
        return expectsPeers && _heartbeats.View.All.Count(entry => entry.Heartbeat > 0) == 1;
    }

    /// <summary>Returns true if a peer may still save a model of this run; otherwise, false.</summary>
    private bool MayAnotherModelFollow()
    {
        if (IsSuperseded || _context.Peers.Count == 0)
            return false;
        if (Away.Any() || !Result.Summary.IsFinal)
            return true;

        // A standby that has neither left nor heard of a save may still take over.
        return _heartbeats.View.All.Any(entry => entry is { Stage: RunStage.Standby, KnownSaves: 0 });
    }

    private void Keep(IEnumerable<LiveTensor> tensors)
    {
        var rescue = new RescueCheckpoint(_worker, _model.Parts.Live.Parameters);
        Result.RescueFile = rescue.TrySaveFinal(tensors) ?? Result.RescueFile;
        TryTellLauncher();
    }

    /// <summary>Tells the launcher how the saving stands, and leaves a marker so that absent workers do not train again.</summary>
    private void Settle()
    {
        if (IsSuperseded)
            return;
        TryTellLauncher();
        if (!Result.CompletesRun)
            return;

        // Without a confirmed save, only the launcher learns whether the program succeeds. If there is a relay, the
        // launcher tells it, so a marker would be premature.
        if (_context.Peers.Relay is null || Result.Summary.SavedTo is not null)
            _worker.Watch.MarkEnded(Away, Saving!.Saver.Worker);
    }

    /// <summary>Returns true if a launcher has the summary, and will print it.</summary>
    private bool TryTellLauncher()
    {
        _context.Options.HeldRank?.Report(IsFinal ? Result.Summary : null);
        return _worker.Start.Launcher?.TryWriteSummary(_heartbeats.Id.Value, _context.Name, Result) is true;
    }

    private bool Block(Func<bool> holds, TimeSpan limit) => WatchAsync(_worker.Waiter.Block, holds, limit).AsTask().Result;

    /// <summary>Waits for a condition that depends on the record.</summary>
    private async ValueTask<bool> WatchAsync(WaitUntil wait, Func<bool> holds, TimeSpan limit)
    {
        _heartbeats.Changed += _worker.Waiter.Changed;
        try
        {
            return await wait(holds, limit).ConfigureAwait(false);
        }
        finally
        {
            _heartbeats.Changed -= _worker.Waiter.Changed;
        }
    }
}
