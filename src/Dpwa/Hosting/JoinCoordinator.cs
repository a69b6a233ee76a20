using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Methods;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The training thread's side of a join: it probes the peers, and then waits while a model is copied.</summary>
/// <remarks>Both run in the background. A call returns null when its <c>limit</c> expires, and the next call continues the wait.</remarks>
internal sealed class JoinCoordinator(
    WorkerContext context, SessionSequence sessions, TrainerTasks tasks, TrainingStart start, IMethod method, LiveModel live,
    RejectionWatch rejections, Handover handover, CompatibilityCheck compatibility, PeerProbe probe,
    Func<MethodJoin?, string?, LateJoin> createJoin)
{
    /// <summary>The probe of <see cref="FindRunAsync"/>. It is no state of the worker, because it changes nothing.</summary>
    private Task<ProbeResult>? _search;

    /// <summary>Returns true if a run is under way that would admit the model and the fingerprints as they are now.</summary>
    public async ValueTask<bool?> FindRunAsync(WaitUntil wait, TimeSpan limit)
    {
        Task<ProbeResult> search = _search ??= StartProbe(context.Options.Timeout);
        if (!await wait(() => search.IsCompleted, limit).ConfigureAwait(false))
            return null;

        _search = null;
        ProbeResult result = await search.ConfigureAwait(false);
        return result.Found is { } found && compatibility.Check(found) is Compatibility.Fits;
    }

    /// <summary>Copies the model of a peer that is already training; see <see cref="LateJoin.RunAsync"/>.</summary>
    public async ValueTask<BootstrapResult?> JoinAsync(TimeSpan longest, bool isOptional, WaitUntil wait, TimeSpan limit)
    {
        if (sessions.Current.State is not (WorkerState.Probing or WorkerState.Joining))
            BeginProbe(longest);

        TrainingSession session = sessions.Current;
        if (session.State is WorkerState.Probing(Task<ProbeResult> probing))
        {
            if (!await wait(() => probing.IsCompleted, limit).ConfigureAwait(false))
                return null;

            // A worker that has to give up must not download a model first, or take over any state of the run.
            if (rejections.Find() is not null)
            {
                session.State = new WorkerState.Starting();
                return default(BootstrapResult);
            }

            session.State = BeginCopy(await probing.ConfigureAwait(false), longest, isOptional);
        }

        Task<BootstrapResult> join = ((WorkerState.Joining)session.State).Join;
        if (!await wait(() => join.IsCompleted, limit).ConfigureAwait(false))
            return null;

        BootstrapResult result = await join.ConfigureAwait(false);
        session.State = new WorkerState.Starting();
        session.LastSaver = null;
        if (result.HasModel)
            method.TakeJoinedModel();
        return result;
    }

    private void BeginProbe(TimeSpan timeout)
    {
        start.Record(hasStepped: false);
        sessions.BeginNextIfEnded();

        // The method's streams connect meanwhile, so that they miss fewer messages.
        method.BeginJoin();
        sessions.Current.State = new WorkerState.Probing(StartProbe(timeout));
    }

    private WorkerState.Joining BeginCopy(ProbeResult found, TimeSpan timeout, bool isOptional)
    {
        LateJoin join = createJoin(method.BeginJoin(), sessions.Current.LastSaver);
        if (context.Peers.Count > 0)
            live.PrepareDownload();
        var afterError = new BootstrapResult { Reason = "an internal error ended the transfer" };
        return new WorkerState.Joining(tasks.Run(() => join.RunAsync(found, timeout, isOptional), fallback: afterError));
    }

    private Task<ProbeResult> StartProbe(TimeSpan timeout) =>
        tasks.Run(() => probe.RunAsync(timeout, handover.NeedsDescription), fallback: new ProbeResult([]));
}
