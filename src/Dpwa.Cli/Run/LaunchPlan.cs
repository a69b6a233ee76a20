using System.Net;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Monitoring;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Run;

/// <summary>The options of <c>dpwa run</c> that say what to start.</summary>
/// <param name="Launched">The worker that a scheduler has assigned to this process; null to start the workers of this machine.</param>
internal sealed record LaunchRequest(
    IReadOnlyList<string> Command,
    string? Config,
    WorkerInfo? Launched,
    int? Workers,
    IReadOnlyList<string> Names,
    bool Pin,
    bool JsonLogs)
{
    /// <summary>The GPUs that the workers may use. They are listed only once, because that may have to start <c>nvidia-smi</c>.</summary>
    public required GpuList Gpus { get; init; }

    /// <summary>The number of GPUs that each worker needs for itself; null for one, which workers may share.</summary>
    public int? GpusPerWorker { get; init; }

    public SettingOverrides Overrides { get; init; }

    /// <summary>Whether the command follows <c>--</c> or <c>--no-python</c>, so that an executable script starts as in a shell.</summary>
    public bool PrefersExecutable { get; init; }

    /// <summary>Whether the user has said that the run has no other machines.</summary>
    public bool IsStandalone { get; init; }

    /// <summary>Whether the ports are known to be free, or held by this process for its workers.</summary>
    public bool ArePortsChecked { get; init; }

    /// <summary>The number of processes that share the CPUs of a worker. A script that hides torchrun has one for each GPU.</summary>
    public int Ranks => Torchrun.RanksOf(Command) ?? GpusPerWorker ?? 1;
}

/// <summary>The workers that a run will start.</summary>
/// <remarks>
/// <see cref="LaunchSupervisor"/> calls <see cref="MakeAsync"/> once, before it starts any worker. That finds or generates the
/// configuration, chooses this machine's workers, and divides the CPUs and GPUs among them. The result has each worker's
/// command line and environment, and notes that tell the user what was chosen.
/// </remarks>
/// <param name="Config">The full path of the configuration.</param>
/// <param name="Workers">The workers to start, in the order of the configuration.</param>
internal sealed record LaunchPlan(string Config, IReadOnlyList<WorkerSpec> Workers, IReadOnlyList<MessageLine> Notes)
{
    /// <summary>Returns the option that makes <c>dpwa run</c> and others read this configuration.</summary>
    public static string ConfigOption(string path) => ConfigurationFile.IsDefault(path) ? "" : $" --config {path}";

    /// <summary>
    /// Reads the configuration and finds the workers of this machine. Also checks that each worker can listen on its
    /// port and that the program exists.
    /// </summary>
    /// <exception cref="LaunchException">The workers cannot be started.</exception>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid.</exception>
    public static async Task<LaunchPlan> MakeAsync(LaunchRequest request, LogDirectory directory, CancellationToken ct)
    {
        request = request with { Command = WorkerCommand.Resolve(request.Command, request.PrefersExecutable) };
        List<MessageLine> notes = directory.Note is null ? [] : [MessageLine.Information(directory.Note)];
        if (request.Launched is { } launched) return UnderScheduler(request, launched, directory, notes);

        string file = FindConfig(request, directory, notes);
        var configured = DpwaOptions.Load(file);
        DpwaOptions options = request.Overrides.ApplyTo(configured);
        options.Validate();
        string config = options == configured ? Path.GetFullPath(file) : directory.WriteConfig(options);
        directory.UseConfig(config);
        WorkerAddress[] chosen = await ChooseWorkersAsync(request, file, options, notes, ct);

        CheckWorkersCanStart(request, options, chosen);

        // When workers join an active launch, its workers still use their CPUs and GPUs, so divide these among all of them.
        WorkerAddress[] machineWorkers = directory.JoinedConfig is null
            ? chosen
            : [.. options.Workers.Where(worker => chosen.Any(own => own.Host == worker.Host))];
        IReadOnlyList<CpuSet> cpus = Affinity.Own().ShareOut(machineWorkers.Length);
        GpuList gpus = request.Gpus;
        gpus.Check(machineWorkers.Length, request.GpusPerWorker, request.Command);
        if (gpus.Describe(machineWorkers.Length, request.GpusPerWorker) is { } use) notes.Add(NoteOnGpus(use, gpus));

        // A scheduler may have started this command several times on this machine, for example to join with a token.
        int? task = LaunchedTask.FindLocalRank(new());
        int workersBefore = (task ?? 0) * machineWorkers.Length;

        // The only worker of a machine with several GPUs may choose any of them.
        bool mayChooseGpu = task is null && machineWorkers.Length == 1 && gpus.Devices.Count > 1;

        string[] names = [.. WorkerNames.AllWorkers(options).Select(worker => worker.Name)];
        IReadOnlyList<string> logs = directory.WorkerLogs(names);
        return new LaunchPlan(config, [.. chosen.Select(Spec)], notes);

        WorkerSpec Spec(WorkerAddress worker)
        {
            int share = machineWorkers.IndexOf(worker);
            int rank = names.IndexOf(worker.Name);
            // More threads than CPUs slow down every tensor operation.
            int threads = Affinity.Threads(cpus[share], machineWorkers.Length);
            string? gpu = gpus.For(workersBefore + share, request.GpusPerWorker);
            WorkerSpec spec = CreateSpec(request, config, worker.Name, rank, names.Length, threads, gpu);
            spec.Environment[ReservedGpus.Variable] = mayChooseGpu ? null : gpu;
            if (workersBefore + share > 0) Torchrun.UseFreePort(spec.Environment);
            return spec with
            {
                Cpus = request.Pin && Affinity.IsSupported ? cpus[share] : null,
                LogFile = logs[rank],
            };
        }
    }

    /// <summary>
    /// Checks the ports and the keys before any worker starts. If some workers failed at once, the others would train alone, on a
    /// part of the data.
    /// </summary>
    private static void CheckWorkersCanStart(LaunchRequest request, DpwaOptions options, WorkerAddress[] workers)
    {
        if (!request.ArePortsChecked)
        {
            IReadOnlyList<string> problems = new PortCheck(options).FindProblems(workers);
            if (problems.Count > 0) throw new LaunchException(string.Join(Environment.NewLine, problems));
        }

        // Loading throws if a key or a certificate is invalid. The result is not needed here.
        foreach (WorkerAddress worker in workers) WorkerIdentity.Load(options, worker.Name)?.Discard();
    }

    /// <summary>
    /// Plans a single worker for a process that a scheduler has started. The scheduler's CPUs and limits stay in
    /// effect.
    /// </summary>
    private static LaunchPlan UnderScheduler(LaunchRequest request, WorkerInfo launched, LogDirectory directory, List<MessageLine> notes)
    {
        DpwaOptions options = request.Overrides.ApplyTo(launched.Options);
        // A worker that trains alone listens on any port, but 'dpwa status' has to know it.
        if (options is { Discovery: null, Workers: [{ Port: 0 } only] })
            options = options with { Workers = [only with { Port = FreePorts.FindRange(IPAddress.Loopback, 1) }] };
        options.Validate();
        string config = directory.WriteConfig(options);
        directory.UseConfig(config);
        notes.Add(MessageLine.Debug($"{launched.Description}. Monitor the run with 'dpwa top'."));

        string? gpu = GpusUnderScheduler(request, launched, notes);
        int? threads = Affinity.ThreadsUnderScheduler(Math.Max(1, launched.LocalCount))
            ?? (request.Ranks > 1 ? Environment.ProcessorCount : null);
        WorkerSpec worker = CreateSpec(request, config, launched.Name, launched.Shard.Rank, launched.Shard.WorldSize, threads, gpu);
        worker.Environment[ReservedGpus.Variable] = gpu;
        if (launched.LocalRank > 0) Torchrun.UseFreePort(worker.Environment);
        return new LaunchPlan(config, [worker with { LogFile = directory.WorkerLogs([launched.Name])[0] }], notes);
    }

    /// <summary>Without any GPU, the note says that an option is ignored.</summary>
    private static MessageLine NoteOnGpus(string text, GpuList gpus) =>
        gpus.Devices.Count == 0 ? MessageLine.Warning(text) : MessageLine.Debug(text);

    /// <summary>Returns the GPUs of a scheduler's task; null if it has none.</summary>
    private static string? GpusUnderScheduler(LaunchRequest request, WorkerInfo launched, List<MessageLine> notes)
    {
        GpuList gpus = request.Gpus;
        int count = gpus.Devices.Count;
        int? perWorker = request.GpusPerWorker;

        // A scheduler shows a task either its own GPUs, or those of all tasks on the machine.
        bool areOwn = count == perWorker && Environment.GetEnvironmentVariable(GpuList.Variable) is not null;
        gpus.Check(areOwn ? 1 : Math.Max(launched.LocalCount, launched.LocalRank + 1), perWorker, request.Command);
        if (count == 0 && gpus.Describe(workers: 1, perWorker) is { } none) notes.Add(NoteOnGpus(none, gpus));
        string? own = gpus.For(launched.LocalRank, perWorker);
        if (count > 1) notes.Add(MessageLine.Debug($"This worker uses {(perWorker > 1 ? "GPUs" : "GPU")} {own} of {count}."));
        return own;
    }

    /// <summary>Returns a worker with its name, rank and configuration in its arguments and environment.</summary>
    private static WorkerSpec CreateSpec(
        LaunchRequest request, string config, string name, int rank, int worldSize, int? threads, string? gpu)
    {
        var environment = new Dictionary<string, string?>(StringComparer.Ordinal)
        {
            [WorkerInfo.NameVariable] = name,
            [WorkerInfo.FileVariable] = config,
            ["DPWA_RANK"] = $"{rank}",
            ["DPWA_WORLD_SIZE"] = $"{worldSize}",
        };
        request.Overrides.AddTo(environment);
        string[] unknown = [.. KnownVariables.FindUnknown(Environment.GetEnvironmentVariables())];
        if (unknown.Length > 0) environment[KnownVariables.WarnedVariable] = string.Join(',', unknown);
        if (request.JsonLogs) environment["DPWA_LOG_FORMAT"] = "json";
        if (gpu is not null) environment[GpuList.Variable] = gpu;

        // The worker inherits the variables of a torchrun that has started this process, but is not a rank of an island.
        if (Environment.GetEnvironmentVariable(Torchrun.RunVariable) is not null) environment["DPWA_ISLAND"] = "0";

        // libtorch, OpenMP and MKL all read this variable. The user's own value applies.
        const string threadsVariable = "OMP_NUM_THREADS";
        if (threads is not null && Environment.GetEnvironmentVariable(threadsVariable) is null)
            environment[threadsVariable] = $"{Math.Max(1, threads.Value / request.Ranks)}";

        string[] command = [request.Command[0], .. request.Command.Skip(1).Select(FillPlaceholders)];
        return new WorkerSpec(name, command, environment) { Rank = rank, HasPeers = worldSize > 1 };

        string FillPlaceholders(string argument) => argument
            .Replace("{name}", name, StringComparison.Ordinal)
            .Replace("{config}", config, StringComparison.Ordinal)
            .Replace("{rank}", $"{rank}", StringComparison.Ordinal);
    }

    /// <summary>Returns a configuration that has workers. If the user has none, or only settings, it is generated.</summary>
    private static string FindConfig(LaunchRequest request, LogDirectory directory, List<MessageLine> notes)
    {
        string? config = request.Config ?? directory.JoinedConfig ?? ConfigurationFile.Find();
        if (request.Workers is not { } count)
        {
            const string remedy = "Pass --workers N before the program to run N local workers";
            if (config is null)
            {
                throw new LaunchException($"There is no {ConfigurationFile.Name} in this directory. {remedy}, "
                    + "create a configuration with 'dpwa init', or pass one with --config.");
            }

            return ConfigurationReader.HasWorkers(config)
                ? config
                : throw new LaunchException($"{config} lists no workers. {remedy}, or list them under 'workers'.");
        }

        DpwaOptions settings = config is null ? new() : ConfigurationReader.Load(config, workers: [], prefersFile: true);
        if (settings is not { Workers.Count: 0, Discovery: null }) return config!;

        int first = FreePorts.FindRange(IPAddress.Loopback, count);
        IEnumerable<WorkerAddress> workers = Enumerable.Range(0, count)
            .Select(rank => new WorkerAddress(WorkerNames.NameOf(rank), "127.0.0.1", first + rank));
        string source = config is null ? "the default settings" : $"the settings in {config}";
        if (request.Overrides != default) source = $"your command-line options and otherwise {source}";
        notes.Add(MessageLine.Debug($"This run uses {source}, with {Screen.Plural(count, "local worker")}: {directory.ConfigCopy}"));
        return directory.WriteConfig(settings with { Workers = [.. workers] });
    }

    private static async Task<WorkerAddress[]> ChooseWorkersAsync(
        LaunchRequest request, string config, DpwaOptions options, List<MessageLine> notes, CancellationToken ct)
    {
        if (request.Names.Count > 0)
        {
            var named = request.Names.Select(options.Worker).ToHashSet();
            return [.. options.Workers.Where(named.Contains)];
        }

        if (options.Workers.Count == 0)
        {
            throw new LaunchException($"{config} uses 'discovery' and has no list of workers to start. Launch the workers with Slurm, "
                + "mpirun or Kubernetes, or start each one yourself with DPWA_RANK and DPWA_WORLD_SIZE set.");
        }

        var machine = new LocalWorkers(new SystemHostLookup(), TimeProvider.System, Console.Error.WriteLine);
        (IReadOnlyList<WorkerAddress> local, IReadOnlyList<WorkerAddress> others, IReadOnlyList<WorkerAddress> unknown) =
            await machine.FindAsync(options.Workers, ct);
        string unknownHosts = Screen.Names([.. unknown.Select(worker => $"{worker.Name} on {worker.Host}")]);
        if (local.Count == 0)
        {
            string why = unknown.Count == 0 ? "" : $" (host lookup failed for {unknownHosts})";
            throw new LaunchException($"None of the workers in {config} has a host that matches this machine{why}. "
                + "Use --names to choose which workers to start.");
        }

        int all = options.Workers.Count;
        if (request.IsStandalone && local.Count < all)
            throw new LaunchException($"{config} has workers on other machines. Remove --standalone and --nnodes, or use another file.");

        string otherNames = Screen.Names([.. others.Select(worker => worker.Name)]);
        if (others.Count > 0)
            notes.Add(MessageLine.Debug($"{others.Count} of {all} workers belong to other machines: {otherNames}."));
        if (unknown.Count > 0)
        {
            notes.Add(MessageLine.Warning($"{unknown.Count} of {all} workers are not started because their hosts are unknown: "
                + $"{unknownHosts}."));
        }

        int count = request.Workers ?? local.Count;
        if (count <= local.Count) return [.. local.Take(count)];
        throw new LaunchException($"{config} has {Screen.Plural(local.Count, "worker")} on this machine, but you asked for {count}. "
            + "Add workers to the file, or omit --workers and --nproc-per-node.");
    }
}
