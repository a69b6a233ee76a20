using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of the final merge: it publishes the last model, waits, and takes the final one.</summary>
/// <remarks>
/// <see cref="EndProtocol"/> does the merge in the background, on the shared state. When that is over, the worker has
/// <see cref="PostMergeDuties"/> until it shuts down or takes another step.
/// </remarks>
internal sealed class MergeCoordinator(
    WorkerContext context, SessionSequence sessions, TrainerTasks tasks, TrainingStart start, IMethod method, Replica replica,
    LiveModel live, WorkerPolicies policies, StepResults results, TrainingLoop loop, Func<EndRequest, WorkerState.Merging> createMerge,
    Func<WorkerState.Merging, bool, PostMergeDuties> createEndedRun)
{
    /// <summary>The size in bytes up to which all workers get the final model by default.</summary>
    private const int SmallModel = 64 * 1024;

    /// <summary>How long the final merge waits for peers after a stop signal.</summary>
    private static readonly TimeSpan TimeToLeave = TimeSpan.FromSeconds(2);

    /// <summary>Returns the request for a program's call of the final merge, which may leave the timeout to the engine.</summary>
    public EndRequest RequestFor(TimeSpan? timeout, bool isLeaving)
    {
        TimeSpan? longest = timeout is { } given ? Bounded(given) : DefaultTimeout();

        // A worker that was told to stop has little time left. If all workers were told, they all arrive within moments.
        if (isLeaving && (longest is null || longest > TimeToLeave))
            longest = TimeToLeave;

        // Without a plan, Dpwa cannot tell whether the workers share their data, so each one gets the final model.
        return new EndRequest(longest, isLeaving) { WantsModel = loop.Plan.Request is null };
    }

    /// <summary>
    /// Replaces the model with the final one of the run. Returns null after <paramref name="limit"/>, and the next call continues. From
    /// the end of the merge until its next step, this worker neither starts nor accepts exchanges.
    /// </summary>
    public async ValueTask<MergeResult?> MergeAsync(EndRequest request, WaitUntil wait, TimeSpan limit)
    {
        start.Record(hasStepped: true);
        if (sessions.Current.State is not WorkerState.Merging merge)
        {
            sessions.BeginNextIfEnded();
            if (await FinishMethodAsync(wait, limit).ConfigureAwait(false) is not { } last)
                return null;

            merge = EndTraining(request, last);
            if (!TakesPart(last))
                return Conclude(merge, endsRun: true);

            merge = merge with { Work = RunInBackground(merge.End.RunAsync) };
            sessions.Current.State = merge;
        }

        // The worker may have been preempted since the last call.
        EndProtocol end = merge.End;
        if (request.IsLeaving && !end.Request.IsLeaving)
            end.Members.Request = end.Request with { IsLeaving = true, Wait = request.Wait };
        if (!await TryTakeResultAsync(merge.Work, wait, limit).ConfigureAwait(false))
            return null;

        bool leavesRunToPeers = end.Request.IsLeaving || end.CutOffFrom.Length > 0;
        return Conclude(merge, endsRun: end.Result is not null || !leavesRunToPeers);
    }

    /// <summary>
    /// Gets the final model for a worker that has kept its own weights, and now replaces or follows the saver. Returns false after
    /// <paramref name="limit"/>, and the next call continues. Weights that the program has changed since the merge are left as they are.
    /// </summary>
    public bool TryTakeFinalModel(TimeSpan limit)
    {
        TrainingSession session = sessions.Current;
        if (session.State is not WorkerState.Ended { Duties.NeedsFinalModel: true } ended)
            return true;

        if (ended.Download is null && !ended.Duties.Result.Saving!.HasStandbys)
        {
            if (!live.IsUnchanged())
                return true;
            context.Log.CollectsAgain();
        }

        Task download = ended.Download ?? RunInBackground(ended.Duties.End.ObtainWeightsAsync);
        session.State = ended with { Download = download };
        if (!TryTakeResultAsync(download, tasks.Block, limit).AsTask().Result)
            return false;

        session.State = ended with { Download = null };
        ended.Duties.Summarize(endedBy: null);
        return true;
    }

    /// <summary>Clamps a wait to the valid range. Throwing here would cost the program its trained model.</summary>
    private static TimeSpan Bounded(TimeSpan wait)
    {
        if (wait == Timeout.InfiniteTimeSpan)
            return EndRequest.LongestWait;
        return TimeSpan.FromTicks(Math.Clamp(wait.Ticks, 0, EndRequest.LongestWait.Ticks));
    }

    /// <summary>Returns how long the final merge waits for peers by default; null for no limit.</summary>
    private TimeSpan? DefaultTimeout()
    {
        TimeSpan deadline = context.Deadline;
        if (sessions.Current.Watch.IsEnding || loop.Progress.IsComplete)
            return EndRequest.TimeToEnd > deadline ? EndRequest.TimeToEnd : deadline;

        // A worker that finishes early must not end a planned run, so it waits as long as its peers train.
        return loop.Plan.Request is null ? deadline : null;
    }

    /// <summary>Waits until the method has published the last model. A call with a limit tries once, and may return null.</summary>
    private async ValueTask<LastModel?> FinishMethodAsync(WaitUntil wait, TimeSpan limit)
    {
        while (true)
        {
            LastModel? last = method.TryFinish();
            if (last is not null)
                return last;

            await wait(static () => false, EndProtocol.ShortPause).ConfigureAwait(false);
            if (limit != Timeout.InfiniteTimeSpan)
                return null;
        }
    }

    private WorkerState.Merging EndTraining(EndRequest request, LastModel last)
    {
        bool isNonIid = loop.Plan.Request?.Data == DataKind.Own || policies.IsNonIid;
        WorkerState.Merging merge = createMerge(request with
        {
            WantsModel = WantsFinalModel(request, isNonIid),
            IsNonIid = isNonIid,
            Step = policies.StepTime,
            Loss = loop.Progress.RecentLoss,
            MeanFactor = loop.Scaling.MeanFactor,
        });
        sessions.Current.State = merge;
        loop.End();
        if (last == LastModel.StopsGossiping)
            method.StopUpdates();
        return merge;
    }

    /// <summary>Returns false if this worker's model is of no use, or the run has already ended without it.</summary>
    private bool TakesPart(LastModel last)
    {
        if (last != LastModel.NotFinite)
            return sessions.Current.Watch.EndedBy is null;

        // The caller is about to save the model, so log instead of throwing.
        context.Log.KeepsOwnModel($"{live.NotFiniteIn()} contains a NaN or an infinity");
        return false;
    }

    private bool WantsFinalModel(EndRequest request, bool isNonIid)
    {
        if (context.Options.FinalModel != FinalModelScope.Auto)
            return context.Options.FinalModel == FinalModelScope.All;

        // A worker normally fetches the model later if it has to save or trains again. But a flat vector cannot be
        // changed after the merge has returned.
        if (live.Parameters is FlatVector)
            return true;
        return request.WantsModel || isNonIid || context.PayloadBytes <= SmallModel;
    }

    private Task RunInBackground(Func<Task> work)
    {
        replica.BeginMerge();
        return tasks.Run(work);
    }

    private async ValueTask<bool> TryTakeResultAsync(Task work, WaitUntil wait, TimeSpan limit)
    {
        if (!await wait(() => work.IsCompleted || context.IsClosing, limit).ConfigureAwait(false))
            return false;

        method.StopUpdates();
        if (replica.HasRemoteUpdates)
            live.TakeMergedModel();
        return true;
    }

    private MergeResult Conclude(WorkerState.Merging merge, bool endsRun)
    {
        // Discard the results of earlier exchanges, which the final model supersedes.
        method.StopUpdates();
        results.Take(otherwise: default);

        TrainingSession session = sessions.Current;
        session.Data.Compare(merge.End.Members.View.Members);
        loop.Progress.Refresh();
        if (merge.End.Result is null)
            merge.End.Apply(EndEvent.GaveUp);

        PostMergeDuties ended = createEndedRun(merge, endsRun);
        session.State = new WorkerState.Ended(ended);
        ended.Report();
        return ended.Result;
    }
}
