using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>
/// Implements the steps of the training loop, for real and simulated workers. Methods that wait return null when their
/// <c>limit</c> expires, and the next call continues the wait.
/// </summary>
/// <remarks>
/// <see cref="Worker"/> calls this class from the training loop, one call at a time. A step is <see cref="BeginStep"/>
/// followed by <see cref="EndStepAsync"/>. The <see cref="Join"/> comes before the first, and the <see cref="Merge"/> after the last.
/// </remarks>
internal sealed class StepCoordinator(
    WorkerContext context, Heartbeats heartbeats, SessionSequence sessions, TrainingStart start, IMethod method, Replica replica,
    LiveModel live, SnapshotServer server, TrainingLoop loop) : IDisposable
{
    private bool _isWaiting;

    /// <summary>Whether <see cref="RestoreIfNotFinite"/> has replaced the model, which the next step's result reports.</summary>
    private bool _wasRestored;

    public required JoinCoordinator Join { get; init; }

    public required MergeCoordinator Merge { get; init; }

    public required RescueCheckpoint Rescue { get; init; }

    /// <summary>null unless <c>dpwa pull</c> has started the program.</summary>
    public required PulledJoin? Pulled { get; init; }

    /// <summary>null if the worker has no token, and so no relay.</summary>
    public required RelayCatchUp? RelayCatchUp { get; init; }

    /// <summary>Whether this worker logs the plan at its first step.</summary>
    public required bool LogsPlan { get; init; }

    /// <summary>Whether this worker has begun a step, in any session.</summary>
    public bool HasTrained { get; private set; }

    /// <summary>Whether <see cref="WeightsLoaded"/> reads the model.</summary>
    public bool WeightsLoadedReadsModel => !start.IsRecorded;

    /// <summary>Starts a step.</summary>
    public void BeginStep(double loss)
    {
        TimeSpan began = context.Now;
        start.Record(hasStepped: false);
        sessions.BeginNextIfEnded();
        TrainingSession session = sessions.Current;
        session.Watch.Begin();
        session.Watch.Check();
        session.LastSaver = null;
        if (session.State is not WorkerState.Training)
            session.State = new WorkerState.Training();

        live.Loss = loss;
        HasTrained = true;
        server.Pinned.ReleaseExpired(heartbeats);
        method.BeginStep(loss);
        RelayCatchUp?.Check();
        if (loop.Timer is { } timer)
            timer.AddExchange(context.Now - began);
        else
            BeginTraining();
        if (LogsPlan && loop.Progress.Fraction is { } progress)
            loop.Text.WarnIfShort(progress);
    }

    /// <inheritdoc cref="IMethod.EndStepAsync"/>
    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        start.Record(hasStepped: true);
        if (!_isWaiting)
            loop.Trained(loss);
        live.Loss = loss;
        _isWaiting = true;
        TimeSpan began = context.Now;
        UpdateResult? result = await method.EndStepAsync(loss, wait, limit).ConfigureAwait(false);
        loop.Timer?.AddExchange(context.Now - began);
        _isWaiting = result is null;
        if (result is not { } ended || !_wasRestored)
            return result;
        _wasRestored = false;
        return ended with { ModelWasReplaced = true };
    }

    /// <summary>
    /// Restores a model that is not finite, before the program saves it. Steps find a NaN late, because they read only a part of the
    /// model, and a device's in the background. Returns true if the parameters have been restored; otherwise, false.
    /// </summary>
    public bool RestoreIfNotFinite()
    {
        if (!live.Recovers || sessions.Current.State is not WorkerState.Training)
            return false;
        bool isRestored = method.RestoreIfNotFinite();
        _wasRestored |= isRestored;
        return isRestored;
    }

    /// <summary>Records that the program has set the weights; see <see cref="DpwaConnection.WeightsLoaded"/>.</summary>
    public void WeightsLoaded()
    {
        if (start.IsRecorded)
            method.WeightsLoaded();
        else
            start.WeightsLoaded();
    }

    /// <summary>Frees the snapshots.</summary>
    public void Dispose()
    {
        method.Dispose();
        server.Returned = null;
        server.Pinned.Release(static _ => true);
        replica.Dispose();
    }

    private void BeginTraining()
    {
        loop.StartTimer();
        if (!LogsPlan || loop.Scaling.WorldSize == 1)
            return;

        loop.Text.LogPlan(method.Name);
        if (loop.Plan.Request is { HasOwnData: true } && method.Name == GossipMethods.Sparse)
            context.Log.SparseWithOwnData();
    }
}
