using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Checkpoints;
using Dpwa.Run.Ending;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Tensors;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of the end of a run: it publishes the last model, waits, takes the final one, and reports.</summary>
internal sealed class MergeCoordinator(WorkerParts worker, ModelParts model)
{
    /// <summary>The size in bytes up to which all workers get the final model by default.</summary>
    private const int SmallModel = 64 * 1024;

    private readonly WorkerContext _context = worker.Endpoint;
    private readonly Heartbeats _heartbeats = worker.Heartbeats;
    private readonly LiveModel _live = model.Parts.Live;
    private double _clockAtFinish;
    private TimeSpan _endedAt;
    private MergeResult? _result;

    /// <summary>The background work of the merge, until the training thread has taken its result; otherwise, null.</summary>
    private volatile Task? _merge;

    /// <summary>Whether this worker waits for the final model.</summary>
    public bool IsActive => _merge is { IsCompleted: false };

    /// <summary>Whether this worker's next step starts a new run. It is false if the worker has only left.</summary>
    public bool HasEndedRun { get; private set; }

    /// <summary>The worker that has the final model if this one has kept its own weights; otherwise, null.</summary>
    public string? OtherSaver => _result is { HasFinalModel: false, Saves: false } ? Saving?.Saver.Worker : null;

    private RunEnd End => model.End!;

    /// <summary>Whether the run needs no more training. A preempted loop without a plan only looks finished.</summary>
    private bool IsFinal => _result!.Summary.IsFinal && (!End.Request.IsLeaving || End.Result!.Id.IsComplete);

    private Saving? Saving => _result?.Saving;

    /// <summary>The workers that have not accepted this worker's final model. A large cluster's record omits those that have.</summary>
    private IEnumerable<string> Away => _heartbeats.View.All.Where(one => one.Accepted != End.Result!.Id.Nonce).Select(one => one.Name);

    /// <summary>
    /// Replaces the model with the final one of the run. Returns null after <paramref name="limit"/>, and the next call continues. From
    /// the end of the merge until its next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        while (_merge is null)
        {
            ResetAfterMerge();
            if (model.Method.TryFinish() is not { } last)
            {
                await wait(static () => false, RunEnd.ShortPause).ConfigureAwait(false);
                if (limit != Timeout.InfiniteTimeSpan)
                    return null;
            }
            else if (!TryBegin(request, last))
            {
                return Conclude(endsRun: true);
            }
        }

        if (request.IsLeaving && !End.Request.IsLeaving)
            End.Request = End.Request with { IsLeaving = true, Wait = request.Wait };
        if (!await TryTakeResultAsync(wait, limit).ConfigureAwait(false))
            return null;
        return Conclude(endsRun: End.Result is not null || (!End.Request.IsLeaving && End.CutOffFrom is []));
    }

    /// <summary>
    /// Gets the final model for a worker that has kept its own weights, and now replaces or follows the saver. Returns false after
    /// <paramref name="limit"/>, and the next call continues. Weights that the program has changed since the merge are left as they are.
    /// </summary>
    public bool TryTakeFinalModel(TimeSpan limit)
    {
        if (_result is not { HasFinalModel: false, Saving: { Saves: true } or { GoesOn: true } })
            return true;
        if (_merge is null && !Saving!.HasStandbys)
        {
            if (!_live.IsUnchanged())
                return true;
            _context.Log.Visible.CollectsAgain();
        }

        _merge ??= RunInBackground(End.ObtainWeightsAsync);
        if (!TryTakeResultAsync(worker.Waiter.Block, limit).AsTask().Result)
            return false;
        Summarize(endedBy: null);
        return true;
    }

    /// <summary>Offers the saver's live weights to the relay. In an unchanged program, it also writes the rescue file.</summary>
    public void KeepFinalModel()
    {
        model.Supply.TakeLiveModel();
        if (Saving is { Saves: true, HasStandbys: true, IsSettled: false })
            Keep(LiveTensor.Staged(_live.Parameters));
    }

    /// <inheritdoc cref="Saving.Release"/>
    public void ReleaseStandbys(bool trainsAgain)
    {
        if (_result is not { Saving: { Saves: true } saving })
            return;

        // A sweep must not fill the disk with models. A program that has failed in its last evaluation has not come to KeepFinalModel.
        using Snapshot? final = model.Parts.Replica.LeaseNewest();
        if (trainsAgain)
        {
            model.Supply.SetResult(null);
            _result.DeleteRescueFile();
        }
        else if (_result.RescueFile is null && !saving.IsSettled && final is not null)
        {
            Keep(LiveTensor.Of(final));
        }

        saving.Release(trainsAgain);
    }

    /// <summary>Waits while peers or the relay still need this worker. Returns false if <paramref name="limit"/> expires.</summary>
    public async ValueTask<bool> LingerAsync(WaitUntil wait, TimeSpan limit)
    {
        // Only heartbeats can end the wait, so it lasts only as long as they run.
        for (long beat = -1; !IsFree() && beat < _heartbeats.View.Self.Heartbeat;)
        {
            beat = _heartbeats.View.Self.Heartbeat;
            if (IsSlow() && Saving!.IsNeeded)
                _context.Log.Once("lingers")?.StaysForPeers();
            if (limit != Timeout.InfiniteTimeSpan)
                return await WatchAsync(wait, IsFree, limit).ConfigureAwait(false);
            await WatchAsync(wait, IsFree, 2 * _context.Options.Timeout).ConfigureAwait(false);
        }

        return true;

        bool IsSlow() => _context.Now > _endedAt + _context.Options.Timeout;

        bool IsFree()
        {
            if (Saving is null)
                return true;
            bool isLeaving = End.Request.IsLeaving || StopSignal.Cancels(_result!.Cancellation);
            return (!Saving.IsNeeded || (isLeaving && IsSlow()))
                && !model.Supply.IsAwaited(worker.Relays?.Saved, givesUp: isLeaving && IsSlow() && worker.Relays?.ReachableSince is null);
        }
    }

    /// <summary>If the worker trains again after a final merge, starts a new run, or rejoins the one that it left.</summary>
    public void ResetAfterMerge()
    {
        if (!_context.HasFinished)
            return;
        Close();
        _context.Options.HeldRank?.Report(null);
        model.Parts.LastSaver = OtherSaver;
        model.Parts.Hashes.Initial = [];
        model.Supply.SetResult(null);
        _heartbeats.Liveness.AwaitSilent(false);
        if (HasEndedRun)
        {
            _heartbeats.BeginNextRun();
            worker.Data.BeginNextRun();
        }
        else
        {
            End.Apply(EndEvent.Rejoined);
        }

        worker.Watch.BeginNextRun();
        _result = null;
        model.End = null;
        HasEndedRun = _context.HasFinished = false;
        model.Method.ResumeUpdates();
    }

    /// <summary>Ends the saving of a worker that shuts down or trains on.</summary>
    public void Close()
    {
        Settle();
        Saving?.End();
    }

    /// <summary>Returns false if this worker takes no part in the merge.</summary>
    private bool TryBegin(EndRequest request, LastModel last)
    {
        bool isNonIid = _heartbeats.Stamp.Terms.Data == DataKind.Own || model.Parts.Policies.IsNonIid;

        // A flat vector cannot be changed later, as a save in place of another worker or the next run would need.
        bool wantsModel = _context.Options.FinalModel == FinalModelScope.Auto
            ? request.WantsModel || isNonIid || _live.Parameters is FlatVector || _context.PayloadBytes <= SmallModel
            : _context.Options.FinalModel == FinalModelScope.All;
        model.End = model.NewEnd(
            worker.Watch,
            new(request.Wait, request.IsLeaving, wantsModel, isNonIid, model.Parts.Policies.StepTime, worker.Loop.Progress.RecentLoss));
        _context.HasFinished = true;
        _clockAtFinish = worker.Clock.Version.Clock;
        worker.Loop.End();
        if (last == LastModel.StopsGossiping)
            model.Method.StopUpdates();

        // The caller is about to save the model, so log instead of throwing.
        if (last == LastModel.NotFinite)
            _context.Log.Visible.KeepsOwnModel($"{_live.NotFiniteIn()} contains a NaN or an infinity");
        else if (worker.Watch.EndedBy is null)
            _merge = RunInBackground(End.RunAsync);
        return _merge is not null;
    }

    private Task RunInBackground(Func<Task> work)
    {
        model.Parts.Replica.BeginMerge();
        return worker.RunForTrainer(work);
    }

    private async ValueTask<bool> TryTakeResultAsync(WaitUntil wait, TimeSpan limit)
    {
        if (!await wait(() => !IsActive || _context.IsClosing, limit).ConfigureAwait(false))
            return false;
        _merge = null;
        model.Method.StopUpdates();
        if (model.Parts.Replica.HasRemoteUpdates)
            _live.TakeMergedModel();
        return true;
    }

    private MergeResult Conclude(bool endsRun)
    {
        // Discard the results of earlier exchanges, which the final model supersedes.
        model.Method.StopUpdates();
        model.Parts.Results.Take(otherwise: default);
        HasEndedRun = endsRun;
        _endedAt = _context.Now;
        worker.Data.Compare(_heartbeats.View);
        worker.Loop.Progress.Refresh();
        if (End.Result is null)
            End.Apply(EndEvent.GaveUp);

        string? endedBy = worker.Watch.EndedBy ?? End.Record.Saved?.Worker;
        _result = new(_context.Name, End.Result is null ? null : NewSaving())
        {
            ExitCode = endsRun && endedBy is null ? 1 : 0,
            HasStaleAverages = End.Own.Residual is not null && worker.Loop.Progress.HasPaused,
        };
        Saving?.Confirmed += _result.DeleteRescueFile;
        Saving?.Confirmed += Settle;
        Summarize(endedBy);
        Log(_result.Summary, isWhole: (!TryReport() && _result.Saves) || Saving is null);
        return _result;
    }

    private Saving NewSaving()
    {
        // A token belongs to one run, even if all its workers are replaced. A keeping relay admits nobody once that is saved.
        uint run = _context.Options.HasToken ? (uint)NameHash.Of(_context.Options.Scope) + _heartbeats.Id.Number : _heartbeats.Id.Value;
        bool hasMetNobody = (_context.Peers.Count > 0 || worker.Start.Shard.WorldSize > 1) && worker.Relays?.Saved is null
            && _heartbeats.View.All.Count(one => one.Heartbeat > 0) == 1;
        var file = new ResultFile(_context.Name, run, hasMetNobody, NeedsNote, () => Block(static () => false, RunEnd.ShortPause));
        return new(_context, _heartbeats, End, file, Block);

        // A peer that has neither left nor heard of a save may still save a model of its own.
        bool NeedsNote() => Saving is not null && _context.Peers.Count > 0 && (Away.Any() || !_result!.Summary.IsFinal
            || _heartbeats.View.All.Any(one => one is { Stage: RunStage.Standby, KnownSaves: 0 }));
    }

    private void Summarize(string? endedBy)
    {
        RecordView record = _heartbeats.ViewWithCounts();
        _result!.HasFinalModel = record.Self.HoldsModel;
        FinalTotals totals = End.Result?.Totals ?? new(_heartbeats.History.Age, TimeSpan.Zero, worker.Loop.Progress.RecentLoss ?? double.NaN);
        Ledger ledger = worker.Clock.LiveLedger(new());
        _result.Summary = Summaries.Of(record, _context.Peers.Names, ledger, End.Result, endedBy, totals.Duration) with
        {
            HasMixedData = worker.Data.HaveDiffered(record),
            WhyCoverageIsUnknown = worker.Data.WhyCoverageIsUnknown(record, ledger.Plan.Terms.Data),
            MergeTime = totals.MergeTime,
            Loss = double.IsFinite(totals.Loss) ? totals.Loss : null,
            Unit = worker.Loop.Plan.Unit,
            LearningRateFactor = worker.Loop.Scaling.FinalFactor,
            Recipe = worker.Loop.Text.DescribeRecipe([.. record.All.Select(entry => entry.Steps).Where(steps => steps > 0)]),
        };
        if (worker.Clock.Final is not null)
            _result.Summary = _result.Summary with { LearningRateFactor = null, Recipe = null };
        model.Supply.SetResult(End.Result, IsFinal);
    }

    private void Keep(IEnumerable<LiveTensor> tensors)
    {
        _result!.RescueFile = new RescueCheckpoint(worker, _live.Parameters).TrySaveFinal(tensors) ?? _result.RescueFile;
        TryReport();
    }

    /// <summary>Tells the launcher how the saving stands, and leaves a marker so that absent workers do not train again.</summary>
    private void Settle()
    {
        TryReport();

        // Only the launcher learns whether the program succeeds, and it tells the relay.
        if (_result is { CompletesRun: true } && (_context.Peers.Relay is null || _result.Summary.SavedTo is not null))
            worker.Watch.MarkEnded(Away, Saving!.Saver.Worker);
    }

    private bool TryReport()
    {
        if (_result is null)
            return false;
        _context.Options.HeldRank?.Report(IsFinal ? _result.Summary : null);
        return worker.Start.Launcher?.TryWriteSummary(_heartbeats.Id.Value, _context.Name, _result) is true;
    }

    /// <summary>Workers often share a terminal, so only the saver or the launcher prints the whole summary.</summary>
    private void Log(RunSummary summary, bool isWhole)
    {
        WorkerLog log = _context.Log.Visible;
        if (_context.Options.Discovery is { Workers: { } expected } discovery && summary.Workers.Count < expected && Saving is not null)
            log.MergeWithoutUnknown(summary.Workers.Count, expected, $"{discovery}");

        const double minSteps = 50, minShare = 0.1;
        double clock = worker.Clock.Version.Clock;
        if (worker.Loop.Plan.Request is null && _clockAtFinish >= minSteps && clock - _clockAtFinish > Math.Max(minSteps, minShare * clock))
            log.Once("ended apart")?.EndedApart(_clockAtFinish, clock);

        // With a token, the world size is only an upper limit.
        string[] missed = [.. summary.Workers
            .Where(one => one.IsMissing && !(one.Contribution == Contribution.Absent && _context.Options.HasToken))
            .Select(one => one.Name)];
        string text = isWhole ? $"{summary}" : SummaryText.Briefly(summary, missed);
        if (summary.Outcome is not (RunOutcome.Completed or RunOutcome.Finished) || missed is not [])
            log.RunEndedShort(text);
        else if (summary.Workers.Count > 1)
            log.RunEnded(text);
    }

    private bool Block(Func<bool> holds, TimeSpan limit) => WatchAsync(worker.Waiter.Block, holds, limit).AsTask().Result;

    /// <summary>Waits for a condition that depends on the record.</summary>
    private async ValueTask<bool> WatchAsync(WaitUntil wait, Func<bool> holds, TimeSpan limit)
    {
        _heartbeats.Changed += worker.Waiter.Changed;
        try
        {
            return await wait(holds, limit).ConfigureAwait(false);
        }
        finally
        {
            _heartbeats.Changed -= worker.Waiter.Changed;
        }
    }
}
