using Dpwa.Configuration;
using Dpwa.Configuration.Launchers;
using Dpwa.Transport.Sockets;

namespace Dpwa;

/// <summary>
/// The name, rank and configuration of this worker, as determined from its launcher: <c>dpwa run</c>, Slurm, <c>mpirun</c>,
/// <c>torchrun</c> or Kubernetes.
/// </summary>
/// <example>
/// Find the worker before you create the model, for example to choose a GPU:
/// <code>
/// WorkerInfo worker = WorkerInfo.Find();
/// net.to(DeviceType.CUDA, worker.LocalRank % torch.cuda.device_count());
/// using var dpwa = new DpwaTorchAdapter(net, worker);
/// </code>
/// </example>
public sealed class WorkerInfo
{
    /// <summary>The environment variable with the worker's name.</summary>
    internal const string NameVariable = "DPWA_NAME";

    /// <summary>The environment variable with the path of the configuration file.</summary>
    internal const string FileVariable = "DPWA_CONFIG";

    private WorkerInfo(string name, DpwaOptions options, DataShard shard, string description)
    {
        Name = name;
        Options = options;
        Shard = shard;
        Description = description;
    }

    /// <summary>The name of the worker, unique in its cluster.</summary>
    public string Name { get; }

    /// <summary>The configuration of the cluster.</summary>
    public DpwaOptions Options { get; private set; }

    /// <summary>The worker's rank and the world size.</summary>
    internal DataShard Shard { get; }

    /// <summary>The rank of this worker, from 0 to <see cref="WorldSize"/> - 1.</summary>
    public int Rank => Shard.Rank;

    /// <summary>The number of workers in the run, on all machines.</summary>
    public int WorldSize => Shard.WorldSize;

    /// <summary>
    /// The worker's rank among the workers on this machine, from 0. Use it to choose a GPU, modulo the number of visible
    /// ones, because Slurm may show a task only its own. With <c>dpwa run</c>, it is always 0, because each worker sees only its own GPU.
    /// </summary>
    public int LocalRank { get; private set; }

    /// <summary>The number of workers that the launcher has started on this machine; 0 if it is not known.</summary>
    internal int LocalCount { get; private set; }

    /// <summary>A one-line description, such as "Slurm job 4711: worker node02-0, 6 of 64".</summary>
    internal string Description { get; }

    /// <summary>
    /// The path to which this worker writes the run's configuration, for <c>dpwa status</c> and similar commands; null
    /// if it does not write one.
    /// </summary>
    internal string? RunFile { get; private init; }

    /// <summary>Determines this worker's name, rank and configuration from environment variables and <c>dpwa.yaml</c>.</summary>
    /// <remarks>
    /// <para>
    /// The first of these that is present identifies the worker: <c>DPWA_NAME</c>, <c>DPWA_RANK</c>, the launcher's
    /// variables, the configuration file. With <c>DPWA_WORLD_SIZE=1</c>, the worker always trains alone.
    /// </para>
    /// <para>
    /// If the launcher provides a list of workers, that list replaces <c>workers</c> in the file, and all other settings in
    /// the file still apply. <c>torchrun</c> provides no list, so on several machines it uses <c>workers</c> if the file
    /// has it.
    /// </para>
    /// </remarks>
    /// <param name="configure">
    /// A function that modifies the options, such as <c>options => options with { LoggerFactory = loggers }</c>, or null.
    /// </param>
    /// <returns>
    /// The worker's information. If neither a launcher nor a configuration file defines other workers, the world size is 1.
    /// </returns>
    /// <exception cref="DpwaConfigurationException">
    /// The configuration is invalid, or the environment variables contradict each other or do not say which worker this is.
    /// </exception>
    public static WorkerInfo Find(Func<DpwaOptions, DpwaOptions>? configure = null)
    {
        WorkerInfo info = FindIn(new LaunchEnvironment());
        return configure is null ? info : info.With(configure(info.Options));
    }

    /// <summary>Identifies this process, with a name and a file that take precedence over the environment unless they are null.</summary>
    internal static WorkerInfo FindAs(string? name, string? file) => FindIn(new LaunchEnvironment
    {
        Variable = variable => variable switch
        {
            NameVariable when name is not null => name,
            FileVariable when file is not null => file,
            _ => Environment.GetEnvironmentVariable(variable),
        },
    });

    /// <summary>Returns a copy with other options.</summary>
    internal WorkerInfo With(DpwaOptions options)
    {
        var copy = (WorkerInfo)MemberwiseClone();
        copy.Options = options;
        return copy;
    }

    internal static WorkerInfo FindIn(LaunchEnvironment here)
    {
        string? file = FindFile(here);
        if (here.Text(NameVariable) is { } name)
            return FromName(name, file, here);
        if (FindLaunched(here) is { } launched)
            return launched;
        LaunchedTask.ThrowIfOthers(here);
        if (here.Text("SLURM_ARRAY_TASK_ID") is not null)
        {
            return Alone(
                "This worker is training alone: the tasks of a Slurm array are separate runs, unless "
                    + $"{LaunchEnvironment.WorldSizeVariable} is $SLURM_ARRAY_TASK_COUNT");
        }

        if (file is null)
            return Alone(
                $"This worker is training alone: there is no {ConfigurationFile.Name} in the working directory, "
                    + $"and {FileVariable} is not set");
        if (!ConfigurationReader.HasWorkers(file))
            return Alone($"This worker is training alone: {file} lists no workers, and no launcher has started any");
        var options = DpwaOptions.Load(file);
        return options switch
        {
            { Discovery: { Gossip: null } } => ByDiscovery($"{here.HostName}-{here.Id}", shard: null, options, file, here),
            { Discovery: null, Workers: [var only] } => InFile(only.Name, options, file),
            _ => throw ErrorList.Fatal(
                new(file, 0, 0),
                $"the file lists {WorkerNames.AllWorkers(options).Count} workers, but the rank of this one is not set; start them with "
                    + $"'dpwa run PROGRAM', or {LaunchEnvironment.ToTrainAlone}"),
        };
    }

    /// <summary>Identifies this worker by a rank variable or by its launcher. Returns null if the environment has neither.</summary>
    internal static WorkerInfo? FindLaunched(LaunchEnvironment here)
    {
        if (here.IsAlone)
            return WithLocalRank(AloneByCount());
        string? file = FindFile(here);
        if (here.Rank(LaunchEnvironment.RankVariable, LaunchEnvironment.WorldSizeVariable) is { } own)
            return WithLocalRank(FromRank((own, LaunchEnvironment.RankVariable), file, here));
        if (LaunchedTask.Find(here) is { Count: > 1 } task)
            return FromTask(task, file, here);
        if (LaunchedTask.FindNumber(here) is not { } number)
            return null;
        return WithLocalRank(FromRank(number, file, here));

        WorkerInfo WithLocalRank(WorkerInfo info)
        {
            info.LocalRank = LaunchedTask.FindLocalRank(here) ?? 0;
            return info;
        }
    }

    /// <summary>Returns the path of the configuration, which stays valid if the program moves to another folder.</summary>
    internal static string? FindFile(LaunchEnvironment here)
    {
        if (here.Text(FileVariable) is not { } given)
            return ConfigurationFile.Find(here.Directory) ?? ConfigurationFile.Find(here.StartFolder);
        string[] folders = [here.Directory, here.Text("PWD") ?? here.Directory];
        return folders.Select(folder => Path.Combine(folder, given)).FirstOrDefault(File.Exists) ?? given;
    }

    private static WorkerInfo FromName(string name, string? file, LaunchEnvironment here)
    {
        if (here.IsAlone && (file is null || !ConfigurationReader.HasWorkers(file)))
            return AloneByCount();
        if (file is null)
        {
            throw ErrorList.Fatal(default,
                $"{NameVariable} is {Words.Quote(name)}, but there is no {ConfigurationFile.Name} in {here.Directory}; "
                    + $"set {FileVariable} to the path of the configuration, or write one with 'dpwa init'");
        }

        var options = DpwaOptions.Load(file);
        bool isListed = options.Discovery is null || options.Workers.Any(worker => worker.Name == name);
        if (here.IsAlone)
        {
            WorkerAddress own = isListed ? options.Worker(name) : here.OwnWorker(name);
            return InFile(name, options with { Workers = [own], Discovery = null }, file);
        }

        if (isListed)
            return InFile(name, options, file);
        Rank? rank = here.Rank(LaunchEnvironment.RankVariable, LaunchEnvironment.WorldSizeVariable);
        return ByDiscovery(name, ShardOf(rank), options, file, here);
    }

    /// <summary>Identifies a worker by its rank. The name of the rank's variable is for error messages.</summary>
    private static WorkerInfo FromRank((Rank Rank, string By) number, string? file, LaunchEnvironment here)
    {
        Rank rank = number.Rank;
        string called = $"this worker has rank {rank.Index} and world size {rank.Count} (from {number.By})";
        if (file is null)
        {
            throw ErrorList.Fatal(default,
                $"{called}, but the addresses of its peers are unknown; write {ConfigurationFile.Name} with 'workers' or 'discovery', "
                    + $"start them with 'dpwa run', or {LaunchEnvironment.ToTrainAlone}");
        }

        var options = DpwaOptions.Load(file);
        if (options.Discovery is { Gossip: null })
            return ByDiscovery(WorkerNames.NameOf(rank.Index), ShardOf(rank), options, file, here);
        IReadOnlyList<WorkerAddress> workers = WorkerNames.AllWorkers(options);
        if (workers.Count != rank.Count)
            throw ErrorList.Fatal(new(file, 0, 0), $"the file lists {workers.Count} workers, but {called}");
        WorkerAddress own = workers[rank.Index];
        return own.HasAddress ? InFile(own.Name, options, file) : ByDiscovery(own.Name, ShardOf(rank), options, file, here);
    }

    /// <summary>Returns true if a launcher without a list of addresses should use the workers in the file; otherwise, false.</summary>
    private static bool ListsWorkers(DpwaOptions options, LaunchedTask task)
    {
        if (options.Discovery is { } discovery)
            return discovery.Gossip is not null;
        if (options.Workers.Count == 0 || task.First is not { } first)
            return false;

        // 'dpwa init' writes workers for one machine, and they would never meet on several.
        bool isLocal = options.Workers.All(worker => HostAndPort.IsLoopback(worker.Host));
        return !isLocal || HostAndPort.IsLoopback(first.Host);
    }

    /// <summary>Describes a worker that knows only the address of rank 0, and learns the other addresses from it.</summary>
    private static WorkerInfo ByGossip(LaunchedTask task, WorkerAddress first, DpwaOptions options, LaunchEnvironment here)
    {
        string name = WorkerNames.NameOf(task.Index);
        options = options with
        {
            Workers = task.Index == 0 ? [first with { Listen = OwnAddress.AllAddresses }] : [first, here.OwnWorker(name)],
            Discovery = new() { Gossip = task.Count },
        };
        string description = $"{Introduce(name, task.Index, task.Count, task.By)}. The rendezvous address is {first.Address}";
        return new(name, options, new(task.Index, task.Count), description) { RunFile = task.LocalRank == 0 ? task.RunFile : null };
    }

    private static WorkerInfo FromTask(LaunchedTask task, string? file, LaunchEnvironment here)
    {
        bool mayUseList = task.Workers is null && !task.IsOnOneMachine;
        DpwaOptions options = file is null ? new() : ConfigurationReader.Load(file, workers: [], mayUseList);
        if (options.Cluster.Length == 0)
            options = options with { Cluster = task.Run };

        WorkerInfo info;
        if (task.Workers is null && ListsWorkers(options, task))
            info = FromRank((new(task.Index, task.Count), task.By), file, here);
        else if (task.First is { } first && options.Discovery is null && task.Count <= WorkerNames.MaxWorkers)
            info = ByGossip(task, first, options, here);
        else
            info = ByLauncher(task, options, here);
        info.LocalRank = task.LocalRank;
        info.LocalCount = task.LocalCount;
        return info;
    }

    private static WorkerInfo ByLauncher(LaunchedTask task, DpwaOptions options, LaunchEnvironment here)
    {
        // If the launcher provides a list of workers, it is complete. Otherwise, they find each other at run time.
        IReadOnlyList<WorkerAddress>? workers = task.Workers;
        string description = Introduce(task.Name, task.Index, task.Count, task.By);
        DiscoveryOptions? discovery = null;
        if (workers is null)
        {
            bool staysOnMachine = task.IsOnOneMachine && options.Discovery is null;
            workers = [staysOnMachine ? new WorkerAddress(task.Name, "127.0.0.1", 0) : here.OwnWorker(task.Name)];
            discovery = (options.Discovery ?? new DiscoveryOptions { Folder = task.Folder }) with { Workers = task.Count };
            description += $". It finds its peers through {discovery}";
        }

        options = options with { Workers = workers, Discovery = discovery };
        return new(task.Name, options, new(task.Index, task.Count), description)
        {
            RunFile = task.Index == 0 || task.Workers is null ? task.RunFile : null,
        };
    }

    private static WorkerInfo ByDiscovery(string name, DataShard? shard, DpwaOptions options, string file, LaunchEnvironment here)
    {
        WorkerAddress own = here.OwnWorker(name);
        DiscoveryOptions discovery = options.Discovery! with { Workers = shard?.WorldSize ?? 0 };
        options = options with { Workers = [own, .. options.Workers], Discovery = discovery };
        string description = $"This worker is {own.Name} (from {file}). It finds its peers through {options.Discovery}";
        return new(own.Name, options, shard ?? new DataShard(0, 1), description);
    }

    internal static WorkerInfo InFile(string name, DpwaOptions options, string file)
    {
        var shard = DataShard.Of(options, name);
        return new(name, options, shard, Introduce(name, shard.Rank, shard.WorldSize, file));
    }

    private static string Introduce(string name, int rank, int worldSize, string source) =>
        $"This worker is {name}, with rank {rank} and world size {worldSize} (from {source})";

    private static WorkerInfo AloneByCount() => Alone($"This worker is training alone: {LaunchEnvironment.WorldSizeVariable} is 1");

    private static WorkerInfo Alone(string description) =>
        new("w1", new() { Workers = [new("w1", "127.0.0.1", 0)] }, new DataShard(0, 1), description);

    private static DataShard? ShardOf(Rank? rank) => rank is { } known ? new(known.Index, known.Count) : null;
}
