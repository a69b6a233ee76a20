using Dpwa.Cli.Join;
using Dpwa.Cli.Run.Workers;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Ranks.Client;
using Dpwa.Storage;

namespace Dpwa.Cli.Run;

/// <summary>The options of <c>dpwa run</c> that say how its workers are supervised.</summary>
/// <param name="Grace">The time that workers get to shut down before they are killed.</param>
/// <param name="RestartDelay">The delay before the first restart of a failed worker; null if workers are not restarted.</param>
/// <param name="Staggers">Whether the first worker prepares the data before the others.</param>
/// <param name="InBackground">Whether this process was started by <c>--detach</c>, and must let go of its terminal.</param>
internal sealed record SupervisorOptions(
    TimeSpan Grace, bool IsUnderScheduler, TimeSpan? RestartDelay, bool Staggers, bool InBackground, bool PrintsJson, bool IsVerbose)
{
    /// <inheritdoc cref="WorkerGroup.WaitsForUpload"/>
    public bool WaitsForUpload { get; init; }

    /// <summary>Creates a printer of events for this process's present standard output.</summary>
    public Action<LaunchEvent> NewOutput() => PrintsJson ? LaunchJson.Show : new LaunchText(IsVerbose).Show;
}

/// <summary>
/// Carries out <c>dpwa run</c> once that has its log directory and its ranks: plans the workers, runs them until all have ended,
/// and tells the run's relays how they did.
/// </summary>
/// <remarks>
/// <see cref="LaunchPlan"/> decides what to start, <see cref="WorkerGroup"/> runs it, and <see cref="StopSignals"/> turns
/// signals into requests to stop. While the workers run, background tasks watch the progress and, with a token, this
/// machine's ranks. They print through the group's queue of events.
/// </remarks>
/// <param name="joined">The ranks that this machine holds in a run with a token; null without a token.</param>
/// <param name="output">Prints the events, until the process goes to the background.</param>
internal sealed class LaunchSupervisor(
    LaunchRequest request, SupervisorOptions options, LogDirectory directory, JoinedRun? joined, Action<LaunchEvent> output)
{
    private Action<LaunchEvent> _output = output;

    /// <summary>The command with which other machines can join; null unless the user has passed <c>--invite</c>.</summary>
    public Invitation? Invitation { get; init; }

    private string Logs => Path.TrimEndingDirectorySeparator(directory.Location) + Path.DirectorySeparatorChar;

    /// <summary>Runs the workers, and returns the exit code of the command.</summary>
    public async Task<int> RunAsync(CancellationToken ct)
    {
        LaunchPlan plan = await LaunchPlan.MakeAsync(request, directory, ct);
        if (joined is not null)
            plan = plan with { Notes = [.. plan.Notes, .. joined.Notes, MessageLine.Information($"{joined.Share} Logs: {Logs}")] };
        bool continuesRun = joined?.ContinuesRun ?? directory.JoinedConfig is not null;
        plan = plan with { Workers = [.. plan.Workers.Select(worker => worker with { AppendsToLog = continuesRun })] };

        using var claims = new WorkerClaims(plan);
        await using var log = new LauncherLog(directory.LauncherLog, continuesRun);
        using WorkerGroup group = await CreateGroupAsync(plan, claims, log, ct);
        using CancellationTokenRegistration marking = group.Stopping.Register(directory.MarkStopping);
        using var signals = new StopSignals(group);
        if (Invitation is not null) Show(new InvitationReady(Invitation));
        if (options.InBackground) Detach(plan, continuesRun);

        group.Raise(new LaunchPlanned(plan));
        IReadOnlyList<WorkerResult> results = await RunWorkersAsync(group, plan);
        if (joined is not null) await ReportEndAsync(joined, results, group, signals);
        if (results.All(result => result.IsSuccess)) return ExitCode.Ok;

        // SkyPilot, systemd and Kubernetes restart a command that fails, which would undo 'dpwa stop --all'.
        if (joined is { Stopped.IsCompleted: true }) return ExitCode.Ok;

        // A run that was stopped has not done its work: a shell loop must end, and Kubernetes must replace the pod.
        return signals.ExitCode ?? ExitCode.Failed;
    }

    private void Show(LaunchEvent what) => _output(what);

    /// <summary>Returns true if this launch begins the run, and does not just add or replace workers.</summary>
    private async Task<bool> StartsRunAsync(LaunchPlan plan, CancellationToken ct)
    {
        if (plan.Workers[0].Rank != 0 || TrainingSeries.IsRestarted) return false;
        bool hasStarted = joined?.HadStarted ?? await ProgressWatch.HasStartedAsync(plan, ct);
        return !hasStarted;
    }

    private async Task<WorkerGroup> CreateGroupAsync(LaunchPlan plan, WorkerClaims claims, LauncherLog log, CancellationToken ct)
    {
        bool isFirstOnMachine = directory.JoinedConfig is null && request.Launched is not { LocalRank: > 0 };
        return new WorkerGroup(plan.Workers, LogAndShow)
        {
            Logs = Logs,
            First = isFirstOnMachine ? plan.Workers[0].Name : null,
            StartsRun = await StartsRunAsync(plan, ct),
            Staggers = options.Staggers,
            OnEnd = claims.Release,
            RestartDelay = options.RestartDelay,
            Grace = options.Grace,
            WaitsForUpload = options.WaitsForUpload,
            IsUnderScheduler = options.IsUnderScheduler,
            FirstRestartCount = joined?.EarlierStarts ?? 0,
            OnStart = restartCount => joined?.RecordStart(restartCount),
            RunId = directory.Record.RunId,
            Record = directory.Record.ToJson(),
            Reports = directory.Record.Reports,
            Memories = OpenMemories(),
            HasToken = joined is not null,
            KeptRun = joined?.Saved.Record.RunIds is [var id, ..] ? $"{(uint)id:x8}" : null,
        };

        void LogAndShow(LaunchEvent what)
        {
            log.Add(what);
            Show(what);
        }
    }

    /// <summary>With a token, the next launch on this machine restarts the same command, so the memories outlast this one.</summary>
    private StateStore? OpenMemories()
    {
        const string folder = "histories";
        if (joined is null) return directory.Record.Reports?.Child(folder);
        StateStore memories = new StateStore(joined.Saved.Folder).Child(folder);
        if (joined.EarlierStarts == 0) memories.DeleteAll();
        return memories;
    }

    private void Detach(LaunchPlan plan, bool continuesRun)
    {
        Show(new LaunchPlanned(plan));
        Show(new LaunchDetached(directory));
        BackgroundRun.Enter(directory.SupervisorLog, appends: continuesRun);

        // The process has no terminal from here on.
        _output = options.NewOutput();
    }

    private async Task<IReadOnlyList<WorkerResult>> RunWorkersAsync(WorkerGroup group, LaunchPlan plan)
    {
        using var ended = new CancellationTokenSource();
        List<Task> watchers = [];
        if (joined is not null) watchers.Add(StopOnOrderAsync(joined, group, ended.Token));
        if (joined is not null) await joined.MeetAsync(text => group.Raise(Notice.Waiting(text)), group.Stopping);
        if (joined is { ExpectsContact: true })
        {
            foreach (string name in joined.Names) group.Reports?.Mark(name, WorkerMark.ExpectsContact);
        }

        using IDisposable housekeeping = Housekeeping.Start();
        if (joined is not null) watchers.Add(joined.WatchAsync(() => MarkKeptModel(joined, group), ended.Token));
        if (!options.PrintsJson) watchers.Add(ProgressWatch.RunAsync(plan, what => group.Raise(what), ended.Token));

        Task<IReadOnlyList<WorkerResult>> running = group.RunAsync();
        if (joined is not null) await StopIfRankIsLostAsync(joined, group, running);
        IReadOnlyList<WorkerResult> results = await running;
        await ended.CancelAsync();
        await Task.WhenAll(watchers);
        return results;
    }

    /// <summary>Tells the workers that the relay keeps a model, so that they wait for it instead of starting from scratch.</summary>
    private static void MarkKeptModel(JoinedRun run, WorkerGroup group)
    {
        if (group.Reports is not { } reports) return;
        foreach (string name in run.Names)
        {
            if (!reports.HasMark(name, WorkerMark.RelayHasModel)) reports.Mark(name, WorkerMark.RelayHasModel);
        }
    }

    private static async Task StopOnOrderAsync(JoinedRun run, WorkerGroup group, CancellationToken ended)
    {
        await Task.WhenAny(run.Stopped, Task.Delay(Timeout.InfiniteTimeSpan, ended));
        if (ended.IsCancellationRequested) return;
        group.Raise(new Notice("stopOrdered", $"{await run.Stopped} is stopping all machines of the run."));
        group.Stop();
    }

    private static async Task StopIfRankIsLostAsync(JoinedRun run, WorkerGroup group, Task running)
    {
        Task first = await Task.WhenAny(running, run.Lost);
        if (first == running) return;
        group.Raise(Notice.Error("rankLost", $"Another machine has taken over {(await run.Lost).Name} while this one was "
            + "unreachable, so this one stops. Run the same command again to get a free rank."));
        group.Stop();
    }

    private static string HowToContinue(JoinedRun run) => run.RelayHasModel
        ? "To continue the run, start the same command again."
        : "No relay has the model, so the program must resume from a checkpoint to continue the run.";

    private async Task ReportEndAsync(JoinedRun run, IReadOnlyList<WorkerResult> results, WorkerGroup group, StopSignals signals)
    {
        if (results.All(result => result.IsSuccess && !result.IsRunUnfinished)) run.Finish();
        if (results.Max(result => result.EndProtocol) is { } end)
            await run.ReportEndAsync(end, text => Show(Notice.Waiting(text)), group.Stopping);
        else if (run.Stopped.IsCompleted)
            Show(new Notice("stoppedByUser", $"{DpwaJoinException.StoppedBy(await run.Stopped).Message} {HowToContinue(run)}"));
        else if (run.RelayHasModel && signals.ExitCode is not null)
            Show(Notice.Waiting("Run the same command to continue from a live worker, or from the relay's copy."));
    }
}
