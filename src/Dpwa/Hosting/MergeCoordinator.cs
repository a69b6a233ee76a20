using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tensors;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of the final merge: it publishes the last model, waits, and takes the final one.</summary>
/// <remarks>
/// <see cref="RunEnd"/> does the merge in the background, on the shared state. When that is over, the worker has an
/// <see cref="EndedRun"/> until it shuts down or takes another step.
/// </remarks>
internal sealed class MergeCoordinator(WorkerParts worker, ModelParts model)
{
    /// <summary>The size in bytes up to which all workers get the final model by default.</summary>
    private const int SmallModel = 64 * 1024;

    private readonly WorkerContext _context = worker.Endpoint;
    private readonly Heartbeats _heartbeats = worker.Heartbeats;
    private readonly LiveModel _live = model.Parts.Live;
    private EndReport? _report;

    /// <summary>The state after the merge; null while this worker trains or merges.</summary>
    private EndedRun? _ended;

    /// <summary>The background work of the merge, until the training thread has taken its result; otherwise, null.</summary>
    private volatile Task? _merge;

    /// <summary>Whether this worker waits for the final model.</summary>
    public bool IsActive => _merge is { IsCompleted: false };

    /// <summary>Whether this worker's next step starts a new run. It is false if the worker has only left.</summary>
    public bool HasEndedRun { get; private set; }

    /// <summary>The worker that has the final model if this one has kept its own weights; otherwise, null.</summary>
    public string? OtherSaver =>
        _ended?.Result is { HasFinalModel: false, Saving: { Saves: false } saving } ? saving.Saver.Worker : null;

    private RunEnd End => model.End!;

    /// <summary>
    /// Replaces the model with the final one of the run. Returns null after <paramref name="limit"/>, and the next call continues. From
    /// the end of the merge until its next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        if (_merge is null)
        {
            LastModel? last = await FinishMethodAsync(wait, limit).ConfigureAwait(false);
            if (last is null)
                return null;
            bool takesPart = TryBegin(request, last.Value);
            if (!takesPart)
                return Conclude(endsRun: true);
        }

        // The worker may have been preempted since the last call.
        if (request.IsLeaving && !End.Request.IsLeaving)
            End.Request = End.Request with { IsLeaving = true, Wait = request.Wait };
        if (!await TryTakeResultAsync(wait, limit).ConfigureAwait(false))
            return null;

        bool leavesRunToPeers = End.Request.IsLeaving || End.CutOffFrom.Length > 0;
        return Conclude(endsRun: End.Result is not null || !leavesRunToPeers);
    }

    /// <summary>
    /// Gets the final model for a worker that has kept its own weights, and now replaces or follows the saver. Returns false after
    /// <paramref name="limit"/>, and the next call continues. Weights that the program has changed since the merge are left as they are.
    /// </summary>
    public bool TryTakeFinalModel(TimeSpan limit)
    {
        if (_ended?.Result is not { HasFinalModel: false, Saving: { Saves: true } or { GoesOn: true } } result)
            return true;
        if (_merge is null && !result.Saving.HasStandbys)
        {
            if (!_live.IsUnchanged())
                return true;
            _context.Log.Visible.CollectsAgain();
        }

        _merge ??= RunInBackground(End.ObtainWeightsAsync);
        if (!TryTakeResultAsync(worker.Waiter.Block, limit).AsTask().Result)
            return false;
        _ended.Summarize(endedBy: null);
        return true;
    }

    /// <summary>Offers the saver's live weights to the relay. In an unchanged program, it also writes the rescue file.</summary>
    public void KeepFinalModel()
    {
        model.Supply.TakeLiveModel();
        _ended?.KeepLiveModel();
    }

    /// <inheritdoc cref="Saving.Release"/>
    public void ReleaseStandbys(bool trainsAgain) => _ended?.ReleaseStandbys(trainsAgain);

    /// <inheritdoc cref="EndedRun.LingerAsync"/>
    public ValueTask<bool> LingerAsync(WaitUntil wait, TimeSpan limit) =>
        _ended?.LingerAsync(wait, limit) ?? ValueTask.FromResult(true);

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
        _ended?.IsSuperseded = true;
        _ended = null;
        _report = null;
        model.End = null;
        HasEndedRun = false;
        _context.HasFinished = false;
        model.Method.ResumeUpdates();
    }

    /// <summary>Ends the saving of a worker that shuts down or trains on.</summary>
    public void Close() => _ended?.Close();

    /// <summary>Waits until the method has published the last model. A call with a limit tries once, and may return null.</summary>
    private async ValueTask<LastModel?> FinishMethodAsync(WaitUntil wait, TimeSpan limit)
    {
        ResetAfterMerge();
        while (true)
        {
            LastModel? last = model.Method.TryFinish();
            if (last is not null)
                return last;
            await wait(static () => false, RunEnd.ShortPause).ConfigureAwait(false);
            if (limit != Timeout.InfiniteTimeSpan)
                return null;
        }
    }

    /// <summary>Ends the training and starts the merge. Returns false if this worker takes no part in that.</summary>
    private bool TryBegin(EndRequest request, LastModel last)
    {
        bool isNonIid = _heartbeats.Header.Terms.Data == DataKind.Own || model.Parts.Policies.IsNonIid;
        request = request with
        {
            WantsModel = WantsFinalModel(request, isNonIid),
            IsNonIid = isNonIid,
            Step = model.Parts.Policies.StepTime,
            Loss = worker.Loop.Progress.RecentLoss,
        };
        model.End = model.NewEnd(worker.Watch, request);
        _context.HasFinished = true;
        _report = new EndReport(worker, End);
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

    private bool WantsFinalModel(EndRequest request, bool isNonIid)
    {
        if (_context.Options.FinalModel != FinalModelScope.Auto)
            return _context.Options.FinalModel == FinalModelScope.All;

        // A worker normally fetches the model later if it has to save or trains again. But a flat vector cannot be
        // changed after the merge has returned.
        if (_live.Parameters is FlatVector)
            return true;
        return request.WantsModel || isNonIid || _context.PayloadBytes <= SmallModel;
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
        worker.Data.Compare(_heartbeats.View);
        worker.Loop.Progress.Refresh();
        if (End.Result is null)
            End.Apply(EndEvent.GaveUp);

        string? endedBy = worker.Watch.EndedBy ?? End.Record.Saved?.Worker;
        _ended = new EndedRun(worker, model, _report!, exitCode: endsRun && endedBy is null ? 1 : 0);
        _ended.Summarize(endedBy);
        _ended.Report();
        return _ended.Result;
    }
}
