using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Dpwa.Configuration;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Storage;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The circumstances in which a worker starts.</summary>
internal sealed record WorkerStart
{
    public DataShard Shard { get; init; }

    /// <inheritdoc cref="RunId.Number"/>
    public byte RunNumber { get; init; } = 1;

    /// <summary>Whether a launcher has restarted the process, or the process has left a run without a final merge.</summary>
    public bool IsReturning { get; init; }

    /// <summary>Whether this process left a run without a final merge and is now rejoining it.</summary>
    public bool IsRejoining { get; init; }

    /// <summary>Whether this worker is the main process before the training. A replacement for rank 0 is not.</summary>
    public bool StartsRun { get; init; }

    /// <inheritdoc cref="LateJoin.Saver"/>
    public string? LastSaver { get; init; }

    /// <summary>The name of the machine; empty in a simulation.</summary>
    public string Host { get; init; } = "";

    /// <summary>Measures the machine's processors; null in a simulation.</summary>
    public ProcessorMeter? Processors { get; init; }

    /// <summary>For the first run under <c>dpwa run</c>, the time that the program has taken to get here; otherwise, zero.</summary>
    public TimeSpan Uptime { get; init; }

    /// <summary>The state that the workers share through their home folder, or null.</summary>
    public StateStore? Store { get; init; }

    /// <summary>The <see cref="WorkerReports"/> that <c>dpwa run</c> reads, or null.</summary>
    public StateStore? Launcher { get; init; }

    /// <summary>What earlier starts have reached, if the worker is the one that <c>dpwa run</c> has started; otherwise, null.</summary>
    public RestartMemory? Memory { get; init; }

    /// <summary>The folder for the checkpoint of a worker that is cut off; null to write none.</summary>
    public string? RescueFolder { get; init; }

    /// <summary>The last file with a final model that this worker has rescued, in any training of this process.</summary>
    public StrongBox<string?> LastRescueFile { get; init; } = new();

    /// <summary>The folder for the report if this is a <see cref="TrialWorker"/>; otherwise, null.</summary>
    public StateStore? TrialFolder { get; init; }

    /// <summary>The final model that <c>dpwa pull</c> gives to this program, or null.</summary>
    public PulledModel? Pulled { get; init; }
}

/// <summary>
/// Remembers how the earlier runs of this process ended. After a final merge, the next connection starts a new run, such as
/// the next fold of a cross-validation, even if peers are still in the previous one. Without a final merge, as after an
/// exception, it rejoins the previous run.
/// </summary>
/// <param name="isRestarted">Whether a launcher has restarted the process.</param>
/// <param name="store">Returns the <see cref="WorkerStart.Store"/>.</param>
internal sealed class TrainingSeries(bool isRestarted = false, Func<DpwaOptions, StateStore?>? store = null)
{
    private static readonly string[] RestartCounts = ["DPWA_RESTART_COUNT", "SLURM_RESTART_COUNT", "TORCHELASTIC_RESTART_COUNT"];

    /// <summary>For each worker that has trained, how its next run starts.</summary>
    private readonly ConcurrentDictionary<(string Cluster, string Worker), WorkerStart> _next = new();

    private readonly ConcurrentDictionary<(string Cluster, string Worker), StrongBox<string?>> _rescueFiles = new();

    /// <summary>Whether a launcher or a scheduler has restarted this process.</summary>
    public static bool IsRestarted => RestartCounts.Any(name => Environment.GetEnvironmentVariable(name) is not (null or "" or "0"));

    public static TrainingSeries OfThisProcess { get; } = new(
        IsRestarted,
        options => StateStore.OfRun(StateStore.Hash($"{NameOnDisk(options)}\n{WorkingDirectory.OrEmpty}")))
    {
        RescueFolder = ".",
        TrialFolder = TrialMode.Folder,
        Pulled = PulledModel.OfThisProcess,
    };

    /// <inheritdoc cref="WorkerStart.RescueFolder"/>
    public string? RescueFolder { get; init; }

    /// <inheritdoc cref="WorkerStart.TrialFolder"/>
    public StateStore? TrialFolder { get; init; }

    /// <inheritdoc cref="WorkerStart.Pulled"/>
    public PulledModel? Pulled { get; init; }

    /// <summary>Returns the name of a run in this machine's files. It differs from that of a deleted run with the same name.</summary>
    public static string NameOnDisk(DpwaOptions options) =>
        Environment.GetEnvironmentVariable(WorkerReports.KeptRunVariable) is [_, ..] id ? $"{options.Scope}-{id}" : options.Scope;

    /// <summary>Returns how a new connection begins.</summary>
    public WorkerStart Next(DpwaOptions options, WorkerAddress self, DataShard shard)
    {
        // A trial or a pull gets no store, because it would use up the markers of a real run in the same directory.
        var isolated = new WorkerStart { Shard = shard, Launcher = WorkerReports.OfThisProcess };
        if (TrialFolder is not null)
            return isolated with { TrialFolder = TrialFolder };
        if (Pulled is not null)
            return isolated with { Pulled = Pulled, StartsRun = true };

        RestartMemory? memory = ProgramOf(options, self)?.Claim(options.HasToken);
        WorkerStart next = _next.GetValueOrDefault(Key(options, self)) ?? First(options);
        next = next with { Shard = shard, Store = store?.Invoke(options), RescueFolder = RescueFolder, Memory = memory };
        next = next with { StartsRun = StartsRun(shard), LastRescueFile = _rescueFiles.GetOrAdd(Key(options, self), _ => new()) };
        memory?.BeginTraining(next.RunNumber);

        // Simulated workers have a series of their own, and neither a machine nor a launcher.
        if (this != OfThisProcess)
            return next;
        StateStore? launcher = WorkerReports.OfThisProcess;
        return next with { Host = Environment.MachineName, Processors = new(isLaunched: launcher is not null), Launcher = launcher };
    }

    /// <summary>Records that a worker's connection has been closed.</summary>
    public void Closed(DpwaOptions options, WorkerAddress self, RunId run, bool hasMerged, string? saver)
    {
        if (IsAnonymous(options, self))
            return;
        _next[Key(options, self)] = hasMerged
            ? new() { RunNumber = run.NextNumber, LastSaver = saver }
            : new() { RunNumber = run.Number, IsRejoining = true, IsReturning = true };
    }

    /// <summary>Without a fixed port or discovery, there is no way to tell whether the next connection is the same worker.</summary>
    private static bool IsAnonymous(DpwaOptions options, WorkerAddress self) => self.Port == 0 && options.Discovery is null;

    private bool StartsRun(DataShard shard)
    {
        string? fromLauncher = this == OfThisProcess ? Environment.GetEnvironmentVariable(WorkerReports.StartsRunVariable) : null;
        return shard.WorldSize == 1 || (fromLauncher is null ? shard.Rank == 0 : fromLauncher == "1");
    }

    private LaunchedProgram? ProgramOf(DpwaOptions options, WorkerAddress self)
    {
        LaunchedProgram? program = LaunchedProgram.OfThisProcess;
        bool isLaunchedWorker = this == OfThisProcess && self.Name == program?.Worker && !IsAnonymous(options, self);
        return isLaunchedWorker ? program : null;
    }

    private WorkerStart First(DpwaOptions options) => new()
    {
        // A token belongs to one run, so a machine that arrives at its very end does not begin another one.
        IsReturning = isRestarted || options.HasToken,
        Uptime = UptimeAt(options.TimeProvider.GetUtcNow()),
    };

    private TimeSpan UptimeAt(DateTimeOffset now)
    {
        string? startTime = Environment.GetEnvironmentVariable(WorkerReports.StartVariable);
        if (this != OfThisProcess || !long.TryParse(startTime, out long started))
            return TimeSpan.Zero;
        return TimeSpan.FromMilliseconds(Math.Clamp(now.ToUnixTimeMilliseconds() - started, 0, int.MaxValue));
    }

    private static (string, string) Key(DpwaOptions options, WorkerAddress self) => (options.Scope, $"{self} {options.Discovery}");
}
