using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Run.Checkpoints;
using Dpwa.Run.Ending;
using Dpwa.Run.Replicas;
using Dpwa.Run.Training;
using Dpwa.Tensors;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of the end of a run: it publishes the last model, waits, takes the final one, and reports.</summary>
internal sealed class MergeCoordinator(WorkerParts worker, ModelParts model)
{
    private readonly WorkerContext _context = worker.Endpoint;
    private readonly Heartbeats _heartbeats = worker.Heartbeats;
    private double _clockAtFinish;
    private TimeSpan _endedAt;

    /// <summary>The background work of the merge, until the training thread has taken its result; otherwise, null.</summary>
    private volatile Task<SealedModel?>? _merge;

    /// <summary>The result of the last merge; null if this worker has ended without one.</summary>
    private SealedModel? _final;

    private Saving? _saving;
    private MergeResult? _result;

    /// <summary>Passes the current summary of the last merge to the launcher.</summary>
    private Action? _report;

    /// <summary>The file with the final model that this worker keeps until the main worker has saved it, or null.</summary>
    private volatile string? _rescueFile;

    /// <summary>The workers that have been left a marker of the ended run; null if the run gets none.</summary>
    private HashSet<string>? _marked;

    /// <summary>Whether this worker waits for the final model.</summary>
    public bool IsActive => _merge is { IsCompleted: false };

    /// <summary>
    /// Whether the run has ended for this worker, so that its next step starts a new run. It is false if the worker only
    /// left.
    /// </summary>
    public bool HasEndedRun { get; private set; }

    /// <summary>The worker that has the final model if this one has kept its own weights; otherwise, null.</summary>
    public string? OtherSaver =>
        _result is { HasFinalModel: false, Saving.Saver.Worker: var saver } && saver != _context.Name ? saver : null;

    /// <summary>The peers because of which the last merge has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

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
                continue;
            }

            _context.HasFinished = true;
            _final = null;
            _clockAtFinish = worker.Clock.Version.Clock;
            worker.Loop.StepBeganAt = null;

            // The caller is about to save the model, so log instead of throwing.
            if (last == LastModel.NotFinite)
                _context.Log.Visible.KeepsOwnModel($"{model.Parts.Live.NotFiniteIn()} contains a NaN or an infinity");
            if (last == LastModel.NotFinite || worker.Watch.EndedBy is not null)
                return End(endsRun: true);
            _merge = Begin(request with { KeepsGossiping = last == LastModel.KeepsGossiping });
        }

        if (!await wait(() => !IsActive || _context.IsClosing, limit).ConfigureAwait(false))
            return null;
        _final = IsActive ? null : await _merge.ConfigureAwait(false);
        _merge = null;
        if (model.Parts.Replica.HasRemoteUpdates)
            model.Parts.Live.TakeMergedModel();
        CutOffFrom = model.End!.CutOffFrom;
        MergeResult result = End(endsRun: _final is not null || (!request.IsLeaving && CutOffFrom is []));
        if (_marked is not null && (!request.IsLeaving || _final!.Seal.EndsRun))
            model.Supply.SetResult(result);
        return result;
    }

    /// <summary>
    /// Gets the final model for a worker that has kept its own weights, and now replaces or follows the saver. Returns false after
    /// <paramref name="limit"/>, and the next call continues. Weights that the program has changed since the merge are left as they are.
    /// </summary>
    public bool TryTakeFinalModel(TimeSpan limit)
    {
        if (_result is not { HasFinalModel: false, Saving: { Saves: true } or { GoesOn: true } } result || model.End is not { } end)
            return true;
        if (_merge is null && !result.Saving.HasStandbys)
        {
            if (!IsModelUnchanged())
                return true;
            _context.Log.Visible.CollectsAgain();
        }

        _merge ??= RunInBackground(end.ObtainModelAsync);
        if (!Block(() => !IsActive || _context.IsClosing, limit))
            return false;
        if (IsActive)
            return true;
        _merge = null;
        model.Parts.Live.TakeMergedModel();
        _final = end.Seals.Accepted;
        result.HasFinalModel = end.Seals.HoldsModel;
        result.Summary = Summarize(_heartbeats.ViewWithCounts(), endedBy: null);
        return true;
    }

    /// <summary>Offers the saver's live weights to the relay. In an unchanged program, it also writes the rescue file.</summary>
    public void KeepFinalModel()
    {
        model.Supply.TakeLiveModel();
        if (_saving is { Saves: true, HasStandbys: true, IsSettled: false })
            Keep(LiveTensor.Staged(model.Parts.Live.Parameters));
    }

    /// <inheritdoc cref="Saving.Release"/>
    public void ReleaseStandbys(bool trainsAgain)
    {
        if (_saving is not { Saves: true })
            return;

        // A sweep must not fill the disk with models. A program that has failed in its last evaluation has not come to KeepFinalModel.
        if (trainsAgain)
        {
            model.Supply.SetResult(null);
            (_result!.DeleteRescueFile + _report)();
        }
        else if (_rescueFile is null && !_saving.IsSettled)
        {
            KeepSharedState();
        }

        _saving.Release(trainsAgain);
    }

    /// <summary>Waits while peers or the relay still need the final model. Returns false if <paramref name="limit"/> expires.</summary>
    public async ValueTask<bool> LingerAsync(WaitUntil wait, TimeSpan limit)
    {
        // Only heartbeats can end the wait, so it lasts only as long as they run.
        for (long beat = -1; !IsFree() && beat < _heartbeats.View.Self.Heartbeat;)
        {
            beat = _heartbeats.View.Self.Heartbeat;
            if (_context.Now > _endedAt + _context.Options.Timeout && IsNeeded())
                _context.Log.Once("lingers")?.StaysForPeers();
            if (limit != Timeout.InfiniteTimeSpan)
                return await WatchAsync(wait, IsFree, limit).ConfigureAwait(false);
            await WatchAsync(wait, IsFree, 2 * _context.Options.Timeout).ConfigureAwait(false);
        }

        return true;

        bool IsNeeded() => model.End!.IsNeeded || _saving!.IsNeeded;

        bool IsFree() => _saving is null || StopSignal.IsRequested || !(IsNeeded() || model.Supply.IsAwaited(worker.Seeds?.Saved));
    }

    /// <summary>If the worker trains again after a final merge, starts a new run, or rejoins the one that it left.</summary>
    public void ResetAfterMerge()
    {
        if (!_context.HasFinished)
            return;
        Close();
        model.Parts.LastSaver = OtherSaver;
        model.Parts.Hashes.Initial = [];
        model.Supply.SetResult(_result = null);
        _report = null;
        _marked = null;
        _rescueFile = null;
        _heartbeats.AwaitSilent(false);
        if (HasEndedRun)
            _heartbeats.BeginNextRun();
        else
            _heartbeats.Publish(self => self with { Stage = RunStage.Training });
        worker.Watch.BeginNextRun();
        _saving = null;
        model.End = null;
        HasEndedRun = false;
        _context.HasFinished = false;
        CutOffFrom = [];
        model.Method.ResumeUpdates();
    }

    /// <summary>Ends the saving of a worker that shuts down or trains on.</summary>
    public void Close()
    {
        MarkEnded(except: []);
        _saving?.End();
    }

    private Task<SealedModel?> Begin(EndRequest request)
    {
        bool isNonIid = _heartbeats.Stamp.Terms.Data == DataKind.Own || model.Parts.Policies.IsNonIid;

        // A flat vector cannot be changed later, as a save in place of another worker or the next run would need.
        IParameterSet live = model.Parts.Live.Parameters;
        bool wantsModel = _context.Options.FinalModel == FinalModelScope.Auto
            ? request.WantsModel || isNonIid || live is FlatVector || live.Layout.PayloadLength <= SealTransfer.SmallModel
            : _context.Options.FinalModel == FinalModelScope.All;
        request = request with { IsNonIid = isNonIid, WantsModel = wantsModel, Step = model.Parts.Policies.StepTime };
        RunEnd end = model.End = model.NewEnd(worker.Watch, request);
        end.StoodIn += KeepSharedState;
        return RunInBackground(end.RunAsync);
    }

    private void KeepSharedState()
    {
        using Snapshot? final = model.Parts.Replica.LeaseNewest();
        if (final is not null)
            Keep(LiveTensor.Of(final));
    }

    private void Keep(IEnumerable<LiveTensor> tensors)
    {
        _rescueFile = new RescueCheckpoint(worker, model.Parts.Live.Parameters).TrySaveFinal(tensors) ?? _rescueFile;
        _result?.RescueFile = _rescueFile;
        _report?.Invoke();
    }

    /// <summary>A flat vector is out of reach between calls, and a program may have converted or freed its tensors.</summary>
    private bool IsModelUnchanged()
    {
        try
        {
            return model.Parts.Live.IsUnchanged();
        }
        catch (InvalidOperationException)
        {
            return false;
        }
    }

    private Task<SealedModel?> RunInBackground(Func<Task<SealedModel?>> merge)
    {
        model.Parts.Replica.BeginMerge();
        return worker.RunForTrainer(merge, fallback: null);
    }

    private MergeResult End(bool endsRun)
    {
        // Discard the results of earlier exchanges, which the final model supersedes.
        model.Method.StopUpdates();
        model.Parts.Results.Take(otherwise: default);
        HasEndedRun = endsRun;
        _endedAt = _context.Now;

        RecordView record = _heartbeats.ViewWithCounts();
        DataCheck.Compare(record, _context.Log.Visible);
        worker.Loop.Refresh();
        string? endedBy = worker.Watch.EndedBy ?? (record.Self.Stage == RunStage.Returned && _final is null ? record.Saved?.Worker : null);
        if (_final is null)
            _heartbeats.Publish(self => self with { Stage = RunStage.Left });
        RunSummary summary = Summarize(record, endedBy);
        string[] missing = [.. summary.Workers.Where(share => share.IsMissing).Select(share => share.Name)];
        if (_final is null)
        {
            return Reported(new(0, [.. missing.Except([_context.Name])])
            {
                Summary = summary,
                HasFinalModel = false,
                ExitCode = endsRun && endedBy is null ? 1 : 0,
            });
        }

        _saving = NewSaving(record);
        _marked = summary.Outcome is not RunOutcome.Incomplete || summary.HasLostOwnData ? [] : null;
        MarkEnded(except: record.Live);
        WarnIfEndedApart();
        return Reported(_result = new(summary.Workers.Count(share => !share.IsMissing && share.Name != _context.Name), missing)
        {
            Summary = summary,
            RescueFile = _rescueFile,
            Saving = _saving,
            HasFinalModel = model.End!.Seals.HoldsModel,
        });
    }

    private RunSummary Summarize(RecordView record, string? endedBy) =>
        Summaries.Of(record, _context.Peers.Names, _final?.Ledger ?? worker.Clock.LiveLedger(new()), _final, endedBy, _heartbeats.Age) with
        {
            MergeTime = _endedAt - model.End?.MergeBegan ?? TimeSpan.Zero,
            Loss = worker.Loop.RecentLoss,
            Unit = worker.Loop.Unit,
            IsOnlyInSaver = model.End is { IsForAll: false },
            LearningRateFactor = worker.Loop.Scaling.FinalFactor,
            Recipe = worker.Loop.DescribeRecipe([.. record.All.Select(entry => entry.Steps).Where(steps => steps > 0)]),
        };

    /// <summary>Returns the workers that lack the seal. Contributors that a large cluster's record omits are assumed to have it.</summary>
    private IEnumerable<string> Away(SealedModel final)
    {
        WorkerEntry[] known = [.. _heartbeats.View.All];
        return _context.Peers.Names.Except(final.Contributors).Except(known.Select(entry => entry.Name))
            .Concat(known.Where(entry => entry.Seal != final.Seal).Select(entry => entry.Name));
    }

    /// <summary>Leaves a marker for each worker that is away, so that it does not train again when it returns.</summary>
    private void MarkEnded(WorkerEntry[] except)
    {
        if (_marked is null)
            return;
        string[] away = [.. Away(_final!).Except(except.Select(peer => peer.Name)).Where(_marked.Add)];
        worker.Watch.MarkEnded(away, _saving!.Saver.Worker);
    }

    private Saving NewSaving(RecordView record)
    {
        SealedModel final = _final!;
        bool hasPeers = _context.Peers.Count > 0 || worker.Start.Shard.WorldSize > 1;
        var file = new ResultFile(_context.Name, _heartbeats.Id.Value, final.Seal, () => Block(static () => false, RunEnd.ShortPause))
        {
            MayHaveRival = () => Away(final).Any(),
            HasMetNobody = hasPeers && !record.Live.Concat(record.Gone).Any(peer => peer.Heartbeat > 0),
        };
        return new(_context, _heartbeats, file, Block);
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

    /// <summary>Workers often share a terminal, so only the saver or the launcher prints all of the summary.</summary>
    private MergeResult Reported(MergeResult result)
    {
        RunSummary summary = result.Summary;
        int expected = _context.Options.Discovery?.Workers ?? 0;
        if (summary.Workers.Count < expected && _final is not null)
            _context.Log.Visible.MergeWithoutUnknown(summary.Workers.Count, expected, _context.Options.Discovery!.ToString());

        // With a token, the world size is only an upper limit.
        string[] missed = [.. summary.Workers.Where(IsMissed).Select(share => share.Name)];
        bool isWhole = summary.Outcome is RunOutcome.Completed or RunOutcome.Finished && missed is [];
        uint run = _heartbeats.Id.Value;
        bool isPassedOn = worker.Start.Launcher?.TryWriteSummary(run, _context.Name, summary) is true;
        _report = () => worker.Start.Launcher?.TryWriteSummary(run, _context.Name, result.Summary);
        result.Saving?.Confirmed += result.DeleteRescueFile + _report;
        string text = (result.Saves && !isPassedOn) || _final is null ? summary.ToString() : Briefly(summary, missed);
        if (!isWhole)
            _context.Log.Visible.RunEndedShort(text);
        else if (summary.Workers.Count > 1)
            _context.Log.Visible.RunEnded(text);
        return result;

        bool IsMissed(WorkerShare share) => share.IsMissing && (share.Contribution != Contribution.Absent || !_context.Options.HasToken);
    }

    private static string Briefly(RunSummary summary, string[] missed) =>
        $"{summary.Headline} {summary.SavedBy} saves the final model"
        + (missed is [] ? "." : $", which lacks some or all steps of {SummaryText.List(missed)}.")
        + (summary.SilenceWarning is null ? "" : $" {summary.SilenceWarning}");

    private void WarnIfEndedApart()
    {
        const double minSteps = 50, minShare = 0.1;
        double clock = worker.Clock.Version.Clock;
        if (worker.Loop.Request is null && _clockAtFinish >= minSteps && clock - _clockAtFinish > Math.Max(minSteps, minShare * clock))
            _context.Log.Visible.Once("ended apart")?.EndedApart(_clockAtFinish, clock);
    }
}
