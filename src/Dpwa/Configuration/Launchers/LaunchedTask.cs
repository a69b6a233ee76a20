using System.Net.Sockets;
using Dpwa.Transport.Sockets;

namespace Dpwa.Configuration.Launchers;

/// <summary>A process that a launcher has started, as its environment variables describe it.</summary>
/// <remarks>
/// Each supported launcher has a private method that returns null unless its variables are set. Launchers differ in what they
/// say about the peers: Slurm steps and Kubernetes give all <see cref="Workers"/>, torchrun gives only the
/// <see cref="First"/>, and the others need a shared <see cref="Folder"/>. <see cref="WorkerInfo"/> turns the result into the
/// worker's options.
/// </remarks>
/// <param name="By">The launcher and its run, for messages.</param>
/// <param name="Name">The worker's name.</param>
/// <param name="Index">The worker's rank.</param>
/// <param name="Count">The world size.</param>
/// <param name="Run">The ID of the run. It keeps runs on the same machines apart.</param>
internal sealed record LaunchedTask(string By, string Name, int Index, int Count, string Run)
{
    /// <summary>
    /// The first port for workers that get none from their launcher. This port and the next 20,000 are below the range
    /// that operating systems use for outgoing connections.
    /// </summary>
    private const int FirstPort = 10_000;

    /// <summary>The number of consecutive ports for the workers of one run on one machine.</summary>
    private const int PortsPerRange = 64;

    /// <summary>
    /// The number of port ranges for runs on one machine. It is prime, so that consecutive jobs and steps get different
    /// ranges.
    /// </summary>
    private const int PortRanges = 307;

    public int LocalRank { get; init; }

    /// <summary>The number of workers on this machine; 0 if the launcher does not tell it.</summary>
    public int LocalCount { get; init; }

    /// <summary>true if all workers are on this machine.</summary>
    public bool IsOnOneMachine => LocalCount == Count;

    /// <summary>All workers, in order; null if the launcher does not provide their addresses.</summary>
    public IReadOnlyList<WorkerAddress>? Workers { get; init; }

    /// <summary>The shared folder in which the workers find each other; null if they need none.</summary>
    public string? Folder { get; init; }

    public string? RunFile { get; init; }

    /// <summary>
    /// The address of rank 0, if the launcher provides only that host. The workers learn the other addresses from it.
    /// </summary>
    public WorkerAddress? First { get; init; }

    /// <summary>
    /// Launchers that provide ranks and a run ID, but no addresses. The PMI variables of MPICH are also used by Intel MPI
    /// and others, and <c>srun</c> may set them too.
    /// </summary>
    private static readonly (string By, string Index, string Count, string LocalRank, string LocalCount, string[] Run)[] KnownLaunchers =
    [
        ("mpirun", "OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE", "OMPI_COMM_WORLD_LOCAL_RANK", "OMPI_COMM_WORLD_LOCAL_SIZE",
            ["PMIX_NAMESPACE", "OMPI_MCA_ess_base_jobid"]),
        ("Flux", "FLUX_TASK_RANK", "FLUX_JOB_SIZE", "FLUX_TASK_LOCAL_ID", "", ["FLUX_JOB_ID"]),
        ("jsrun", "JSM_NAMESPACE_RANK", "JSM_NAMESPACE_SIZE", "JSM_NAMESPACE_LOCAL_RANK", "JSM_NAMESPACE_LOCAL_SIZE",
            ["PMIX_NAMESPACE", "LSB_JOBID"]),
        (Mpich, "PMI_RANK", "PMI_SIZE", "MPI_LOCALRANKID", "MPI_LOCALNRANKS", ["PMI_JOBID", "PMI_KVS", "SLURM_JOB_ID", "LSB_JOBID"]),
    ];

    private const string Mpich = "mpiexec";

    /// <summary>
    /// The rank and world size variables of DeepSpeed, Ray, Kubeflow, MVAPICH, Horovod and others, which provide no way to
    /// find peers.
    /// </summary>
    private static readonly (string Index, string Count)[] OtherLaunchers =
        [("RANK", "WORLD_SIZE"), ("MV2_COMM_WORLD_RANK", "MV2_COMM_WORLD_SIZE"), ("HOROVOD_RANK", "HOROVOD_SIZE")];

    /// <summary>Returns the task that the environment variables describe, or null if no launcher has set any.</summary>
    /// <remarks>
    /// Launchers can be nested, so the innermost is checked first. An outer launcher's variables describe the processes of
    /// the inner launcher, not the workers.
    /// </remarks>
    /// <exception cref="DpwaConfigurationException">The variables contradict each other.</exception>
    public static LaunchedTask? Find(LaunchEnvironment here)
    {
        LaunchedTask? task = TorchRun(here) ?? KnownLauncher(here) ?? SlurmStep(here) ?? SlurmArray(here) ?? KubernetesJob(here);
        if (task is { Count: > 1 } && here.Number(LaunchEnvironment.WorldSizeVariable) is { } workers && workers != task.Count)
        {
            throw LaunchEnvironment.Wrong(
                $"{LaunchEnvironment.WorldSizeVariable} is {workers}, but {task.By} has started {task.Count} workers; unset "
                    + "the variable, or set it to 1 to train alone");
        }

        return task;
    }

    /// <summary>
    /// Returns the rank set by one of the <see cref="OtherLaunchers"/>, and the name of its variable. Returns null if there
    /// is none or the world size is 1.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">The variables contradict each other.</exception>
    public static (Rank Rank, string By)? FindNumber(LaunchEnvironment here)
    {
        foreach ((string index, string count) in OtherLaunchers.Where(launcher => here.Text(launcher.Count) is not null))
        {
            if (here.Rank(index, count) is { Count: > 1 } rank)
                return (rank, index);
        }

        return null;
    }

    /// <summary>
    /// Returns the rank of this process among those that the innermost launcher has started on this machine; null if there is no
    /// launcher. These processes share the machine's GPUs even if the launcher does not identify the workers, as in a sweep.
    /// </summary>
    public static int? FindLocalRank(LaunchEnvironment here)
    {
        string[] variables =
        [
            "LOCAL_RANK", "HOROVOD_LOCAL_RANK", "MV2_COMM_WORLD_LOCAL_RANK", .. KnownLaunchers.Select(launcher => launcher.LocalRank),
            "SLURM_LOCALID",
        ];
        foreach (string variable in variables)
        {
            // Scripts for Transformers set LOCAL_RANK to -1 if there is no launcher.
            if (int.TryParse(here.Text(variable), out int rank) && rank >= 0)
                return rank;
        }

        return null;
    }

    /// <summary>
    /// Throws if the environment indicates several workers but does not identify this one or its peers. Otherwise, the
    /// worker would silently train alone.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">There are other workers.</exception>
    public static void ThrowIfOthers(LaunchEnvironment here)
    {
        if (here.Text("SLURM_STEP_NODELIST") is null && here.Number("SLURM_NTASKS") is > 1 and var tasks)
        {
            throw LaunchEnvironment.Wrong(
                $"this Slurm job has {tasks} tasks, but only this worker was started; start them all with 'srun', or with 'dpwa run' if "
                    + $"they are on one machine, or {LaunchEnvironment.ToTrainAlone}");
        }

        (string, string) own = (LaunchEnvironment.RankVariable, LaunchEnvironment.WorldSizeVariable);
        foreach ((string index, string count) in OtherLaunchers.Prepend(own))
        {
            if (here.Number(count) is > 1 and var workers && here.Text(index) is null)
            {
                throw LaunchEnvironment.Wrong(
                    $"{count} is {workers}, but {index} is not set, so the rank of this worker is unknown; set it, or "
                        + $"{LaunchEnvironment.ToTrainAlone}");
            }
        }

        if (here.Text("PMIX_RANK") is { } rank && here.Text("SLURM_STEP_NUM_TASKS") is null && Find(here) is null)
        {
            throw LaunchEnvironment.Wrong(
                $"PMIX_RANK is {rank}, but the world size is unknown; set {LaunchEnvironment.RankVariable} and "
                    + $"{LaunchEnvironment.WorldSizeVariable}, or {LaunchEnvironment.ToTrainAlone}");
        }
    }

    private static LaunchedTask? TorchRun(LaunchEnvironment here)
    {
        if (here.Text("TORCHELASTIC_RUN_ID") is not { } id)
            return null;
        Rank rank = here.Rank("RANK", "WORLD_SIZE") ?? throw LaunchEnvironment.Wrong("TORCHELASTIC_RUN_ID is set, but RANK is not");

        string run = $"{TorchRunAttempt(here, id, rank.Count)}-{here.Text("MASTER_PORT")}";
        LaunchedTask task = FromRank(here, "torchrun", rank, "LOCAL_RANK", "LOCAL_WORLD_SIZE", run);
        if (task.IsOnOneMachine)
            return task;
        if (here.Text("MASTER_ADDR") is not { } host || here.Number("MASTER_PORT") is not { } port)
            return task;

        // torchrun may listen on MASTER_PORT itself, so derive another port from it, which keeps concurrent runs apart.
        return task with { First = new(WorkerNames.NameOf(0), host, FirstPort + port % (PortRanges * PortsPerRange)) };
    }

    private static string TorchRunAttempt(LaunchEnvironment here, string id, int worldSize)
    {
        // By default, torchrun's run ID and port are the same for all runs. On one machine, its log folder distinguishes
        // the runs, and the attempts of a run: /tmp/torchelastic_x/none_y/attempt_0/0/error.json
        string[] logs = here.Text("TORCHELASTIC_ERROR_FILE")?.Split('/', '\\') ?? [];
        if (here.Number("LOCAL_WORLD_SIZE") == worldSize && logs.Length > 3)
            return string.Join('-', logs[^4..^2]);
        return $"{id}-{here.Text("MASTER_ADDR")}";
    }

    private static LaunchedTask? KnownLauncher(LaunchEnvironment here)
    {
        foreach ((string by, string index, string count, string localIndex, string localCount, string[] run) in KnownLaunchers)
        {
            if (here.Rank(index, count) is not { } rank)
                continue;

            // If srun has set MPICH's variables, prefer Slurm's own, which also provide the addresses.
            if (by == Mpich && here.Number("SLURM_STEP_NUM_TASKS") == rank.Count)
                continue;
            return FromRank(here, by, rank, localIndex, localCount, run.Select(here.Text).FirstOrDefault(id => id is not null));
        }

        return null;
    }

    private static LaunchedTask? SlurmStep(LaunchEnvironment here)
    {
        if (here.Text("SLURM_STEP_NODELIST") is not { } list)
            return null;
        int count = here.Number("SLURM_STEP_NUM_TASKS") ?? 0;
        if (count < 2)
            return null;

        // Each task may have started several workers, for example with DeepSpeed, which numbers them in RANK.
        if (FindNumber(here) is (var rank, _) && rank != new Rank(here.Number("SLURM_PROCID") ?? rank.Index, count))
            return null;
        const string because = "SLURM_STEP_NODELIST";
        ulong job = here.JobNumber("SLURM_JOB_ID", because);
        int step = here.Number("SLURM_STEP_ID", because);
        int node = here.Number("SLURM_NODEID", because);
        int local = here.Number("SLURM_LOCALID", because);
        string[] hosts = [.. SlurmLists.Hosts(list)];
        string tasksPerNode = here.Text("SLURM_STEP_TASKS_PER_NODE")
            ?? throw LaunchEnvironment.Wrong($"{because} is set, but SLURM_STEP_TASKS_PER_NODE is not");
        int[] tasks = [.. SlurmLists.Counts(tasksPerNode)];

        if (hosts.Length != tasks.Length)
            throw LaunchEnvironment.Wrong(
                $"SLURM_STEP_NODELIST has {hosts.Length} nodes, but SLURM_STEP_TASKS_PER_NODE has {tasks.Length}");
        if (node >= hosts.Length || local >= tasks[node])
            throw LaunchEnvironment.Wrong($"SLURM_NODEID is {node} and SLURM_LOCALID is {local}, "
                + "but SLURM_STEP_TASKS_PER_NODE has no such task");

        int port = FirstPortOfStep(here, job, step);
        int index = tasks[..node].Sum() + local;
        return new LaunchedTask(By: $"Slurm job {job}", Name: $"{hosts[node]}-{local}", index, tasks.Sum(), Run: $"slurm-{job}-{step}")
        {
            LocalRank = local,
            LocalCount = tasks[node],
            RunFile = FileOf(here.Text("SLURM_SUBMIT_DIR") ?? here.Directory, $"slurm-{job}-{step}"),

            // Not ordered by SLURM_PROCID, whose assignment to machines depends on --distribution.
            Workers = [.. hosts.SelectMany((host, i) => Enumerable.Range(0, tasks[i])
                .Select(task => new WorkerAddress($"{host}-{task}", host, port + task) { Listen = OwnAddress.AllAddresses }))],
        };
    }

    private static int FirstPortOfStep(LaunchEnvironment here, ulong job, int step)
    {
        // Slurm can be configured to reserve ports for each step, the same ones on all machines.
        if (here.Text("SLURM_STEP_RESV_PORTS") is { } reserved)
            return SlurmLists.FirstPort(reserved);

        const ulong rangesBetweenSteps = 17;
        int range = (int)((job + (uint)step * rangesBetweenSteps) % PortRanges);
        return FirstPort + range * PortsPerRange;
    }

    /// <summary>
    /// Detects a Slurm array whose tasks form one run. Most arrays are hyperparameter sweeps, whose models must not be
    /// averaged, so the user has to opt in by setting <c>DPWA_WORLD_SIZE</c>.
    /// </summary>
    private static LaunchedTask? SlurmArray(LaunchEnvironment here)
    {
        if (here.Number("SLURM_ARRAY_TASK_ID") is not { } task || here.Number(LaunchEnvironment.WorldSizeVariable) is null)
            return null;
        const string because = "SLURM_ARRAY_TASK_ID";
        int first = here.Number("SLURM_ARRAY_TASK_MIN", because);
        int last = here.Number("SLURM_ARRAY_TASK_MAX", because);
        int count = here.Number("SLURM_ARRAY_TASK_COUNT", because);
        int stride = here.Number("SLURM_ARRAY_TASK_STEP") ?? 1;
        bool hasGaps = stride < 1 || (last - first) / stride + 1 != count;
        if (task < first || task > last || hasGaps)
            throw LaunchEnvironment.Wrong($"this is task {task} of a Slurm array of {count} tasks from {first} to {last}: number the tasks "
                + $"without gaps, as in --array=0-{Math.Max(0, count - 1)}");
        string? array = here.Text("SLURM_ARRAY_JOB_ID");
        int index = (task - first) / stride;
        return new LaunchedTask($"Slurm array {array}", $"task{index}", index, count, $"slurm-{array}")
            .WithFilesIn(here.Text("SLURM_SUBMIT_DIR") ?? here.Directory);
    }

    /// <summary>Detects an indexed Job.</summary>
    private static LaunchedTask? KubernetesJob(LaunchEnvironment here)
    {
        if (here.Number("JOB_COMPLETION_INDEX") is not { } index)
            return null;
        int workers = here.Number(LaunchEnvironment.WorldSizeVariable)
            ?? throw LaunchEnvironment.Wrong(
                "the world size is unknown, because Kubernetes does not pass it to the pods of a Job; set DPWA_WORLD_SIZE in the pod "
                    + "template to the Job's 'completions', or to 1 if each pod trains alone");
        if (index >= workers)
            throw LaunchEnvironment.Wrong($"JOB_COMPLETION_INDEX is {index} (zero-based), but DPWA_WORLD_SIZE is {workers}");

        // The kubelet writes the pod's full name into /etc/hosts: digits-2.digits.default.svc.cluster.local.
        string own = FullName(here);
        string[] parts = own.Split('.', 2);
        if (parts.Length < 2 || !parts[0].EndsWith($"-{index}", StringComparison.Ordinal))
            throw LaunchEnvironment.Wrong(
                $"the other pods cannot resolve this pod's host name {Words.Quote(own)}; give the pod template a 'subdomain' and create a "
                    + "headless Service of that name");
        string job = parts[0][..parts[0].LastIndexOf('-')];
        return new($"Kubernetes job {job}", parts[0], index, workers, job)
        {
            // Each pod has its own address, so all use the same port.
            Workers = [.. Enumerable.Range(0, workers).Select(i =>
                new WorkerAddress($"{job}-{i}", $"{job}-{i}.{parts[1]}", HostAndPort.DefaultPort) { Listen = OwnAddress.AllAddresses })],
        };
    }

    private static string FullName(LaunchEnvironment here)
    {
        try
        {
            return here.FullHostName();
        }
        catch (SocketException)
        {
            return here.HostName;
        }
    }

    /// <summary>Creates the task for a launcher that provides no addresses.</summary>
    private static LaunchedTask FromRank(LaunchEnvironment here, string by, Rank rank, string localIndex, string localCount, string? run)
    {
        // Tools such as Hydra give each process its own working directory, so workers on one machine meet in the temporary
        // folder.
        LaunchedTask task = new LaunchedTask(by, $"rank{rank.Index}", rank.Index, rank.Count, run ?? by)
        {
            LocalRank = here.Number(localIndex) ?? 0,
            LocalCount = here.Number(localCount) ?? 0,
        }.WithFilesIn(here.Text("OMPI_MCA_initial_wdir") ?? here.StartFolder);
        return task.IsOnOneMachine ? task with { Folder = Path.Combine(here.TemporaryFolder, task.Run) } : task;
    }

    private static string FileOf(string directory, string run) => Path.Combine(directory, PublishedConfig.Folder, $"{run}.yaml");

    private LaunchedTask WithFilesIn(string directory) =>
        this with { Folder = Path.Combine(directory, PublishedConfig.Folder, Run), RunFile = FileOf(directory, Run) };
}
