using Dpwa.Configuration.Launchers;

namespace Dpwa.Tests.Configuration.Launchers;

/// <summary>
/// Tests how a worker finds its place in a launched job. The environments come from real launchers, except for that of
/// Kubernetes, which follows its documentation.
/// </summary>
public class LaunchedTaskTests
{
    private const string SlurmStep = """
        SLURM_PROCID=4 SLURM_NODEID=3 SLURM_LOCALID=0 SLURM_STEP_NUM_TASKS=5 SLURM_JOB_NODELIST=node[01-04] SLURM_STEP_NODELIST=node[01-04]
        SLURM_STEP_TASKS_PER_NODE=2,1(x3) SLURM_JOB_ID=2 SLURM_STEP_ID=0 SLURMD_NODENAME=node04
        """;

    private const string OpenMpi =
        "OMPI_COMM_WORLD_RANK=3 OMPI_COMM_WORLD_SIZE=4 OMPI_COMM_WORLD_LOCAL_RANK=3 PMIX_NAMESPACE=1154940929 "
            + "OMPI_MCA_initial_wdir=/home/me";

    private const string TorchRun =
        "RANK=3 WORLD_SIZE=4 LOCAL_RANK=0 MASTER_ADDR=node01 MASTER_PORT=42545 TORCHELASTIC_RUN_ID=7 TORCHELASTIC_RESTART_COUNT=0";

    private const string Hydra = "PMI_RANK=1 PMI_SIZE=4 PMI_KVS=kvs_311_0";

    private const string SlurmArray =
        "SLURM_ARRAY_JOB_ID=70 SLURM_ARRAY_TASK_ID=5 SLURM_ARRAY_TASK_MIN=1 SLURM_ARRAY_TASK_MAX=8 SLURM_ARRAY_TASK_COUNT=8 "
            + "SLURM_ARRAY_TASK_STEP=1 SLURM_JOB_ID=75 SLURM_NTASKS=1 SLURM_SUBMIT_DIR=/shared";

    private const string Pod = "JOB_COMPLETION_INDEX=2 DPWA_WORLD_SIZE=4";

    [Theory]
    [InlineData(OpenMpi,
        "This worker is rank3, with rank 3 and world size 4 (from mpirun). It finds its peers through the folder "
            + "/home/me/.dpwa/1154940929")]
    [InlineData(TorchRun, "This worker is w4, with rank 3 and world size 4 (from torchrun). The rendezvous address is node01:13249")]
    [InlineData(Hydra,
        "This worker is rank1, with rank 1 and world size 4 (from mpiexec). It finds its peers through the folder /here/.dpwa/kvs_311_0")]
    [InlineData(SlurmStep, "This worker is node04-0, with rank 4 and world size 5 (from Slurm job 2)")]
    [InlineData(
        "FLUX_TASK_RANK=1 FLUX_JOB_SIZE=4 FLUX_JOB_ID=fAbc PMI_RANK=1 PMI_SIZE=4",
        "This worker is rank1, with rank 1 and world size 4 (from Flux). It finds its peers through the folder /here/.dpwa/fAbc")]
    [InlineData(
        "JSM_NAMESPACE_RANK=1 JSM_NAMESPACE_SIZE=4 LSB_JOBID=9",
        "This worker is rank1, with rank 1 and world size 4 (from jsrun). It finds its peers through the folder /here/.dpwa/9")]
    [InlineData(
        SlurmArray + " DPWA_WORLD_SIZE=8",
        "This worker is task4, with rank 4 and world size 8 (from Slurm array 70). It finds its peers through the folder "
            + "/shared/.dpwa/slurm-70")]
    [InlineData(Pod, "This worker is digits-2, with rank 2 and world size 4 (from Kubernetes job digits)")]
    [InlineData("DPWA_RANK=0 DPWA_WORLD_SIZE=1", "This worker is training alone: DPWA_WORLD_SIZE is 1")]
    [InlineData(SlurmStep + " SLURM_JOB_ID=4227858433",
        "This worker is node04-0, with rank 4 and world size 5 (from Slurm job 4227858433)")]
    [InlineData(TorchRun + " LOCAL_WORLD_SIZE=4 TORCHELASTIC_ERROR_FILE=/tmp/torchelastic_x/7_y/attempt_0/3/error.json",
        "This worker is rank3, with rank 3 and world size 4 (from torchrun). It finds its peers through the folder "
            + "/temporary/7_y-attempt_0-42545")]
    [InlineData("", "This worker is training alone: there is no dpwa.yaml in the working directory, and DPWA_CONFIG is not set")]
    public void Rank_and_world_size_come_from_the_launchers_variables(string environment, string description) =>
        Assert.Equal(description, Find(environment).Description);

    /// <summary>Most arrays are sweeps over settings, whose models must not mix.</summary>
    [Theory]
    [InlineData(SlurmArray, 0, 1)]
    [InlineData(SlurmArray + " DPWA_WORLD_SIZE=8", 4, 8)]
    [InlineData(SlurmArray + " " + SlurmStep, 4, 5)]
    public void The_tasks_of_a_Slurm_array_train_together_only_if_asked_to(string environment, int worker, int workers) =>
        Assert.Equal(new DataShard(worker, workers), Find(environment).Shard);

    [Theory]
    [InlineData(SlurmStep)]
    [InlineData(SlurmArray)]
    [InlineData(OpenMpi)]
    [InlineData(TorchRun)]
    [InlineData(Hydra)]
    [InlineData("JOB_COMPLETION_INDEX=2")]
    [InlineData("RANK=1 WORLD_SIZE=2")]
    [InlineData("SLURM_JOB_ID=7 SLURM_NTASKS=4")]
    [InlineData("DPWA_RANK=1")]
    [InlineData("DPWA_NAME=w1")]
    public void A_worker_can_be_set_to_train_alone_under_any_launcher(string environment)
    {
        WorkerInfo place = Find($"{environment} DPWA_WORLD_SIZE=1");
        Assert.Equal((new DataShard(0, 1), null, 1), (place.Shard, place.Options.Discovery, place.Options.Workers.Count));
    }

    /// <summary>On several machines, the folder in which the program was started is the only one that they share.</summary>
    [Fact]
    public void Workers_on_several_machines_rendezvous_in_the_launch_directory() => Assert.Equal(
        "/shared/.dpwa/kvs_311_0", Find($"{Hydra} PWD=/shared", "/shared/outputs/1").Options.Discovery!.Folder);

    [Fact]
    public void Torchrun_on_several_machines_needs_only_the_address_of_the_first()
    {
        WorkerInfo first = Find($"{TorchRun} RANK=0 LOCAL_WORLD_SIZE=2"), last = Find($"{TorchRun} LOCAL_WORLD_SIZE=2", "/elsewhere");

        Assert.All([first, last], place => Assert.Equal((4, null), (place.Options.Discovery!.Gossip, place.Options.Discovery.Folder)));
        Assert.Equal(first.Options.Cluster, last.Options.Cluster);
        Assert.Equal(first.Options.Workers.Single().Address, last.Options.Workers[0].Address);
        Assert.Equal((new DataShard(0, 4), new DataShard(3, 4)), (first.Shard, last.Shard));
    }

    /// <summary>Hydra gives each process a folder of its own. The next attempt of torchrun must not meet the last one.</summary>
    [Fact]
    public void Local_workers_rendezvous_even_after_changing_directory()
    {
        string first = Folder(attempt: 0, "/outputs/1");
        Assert.Equal(first, Folder(attempt: 0, "/outputs/2"));
        Assert.NotEqual(first, Folder(attempt: 1, "/outputs/1"));

        static string Folder(int attempt, string directory) =>
            Find(
                $"{TorchRun} LOCAL_WORLD_SIZE=4 TORCHELASTIC_ERROR_FILE=/tmp/torchelastic_x/none_y/attempt_{attempt}/0/error.json",
                directory
            ).Options.Discovery!.Folder!;
    }

    /// <summary>
    /// Under another launcher, Slurm's numbers describe the launcher's own processes, one per machine.
    /// </summary>
    [Theory]
    [InlineData(OpenMpi, "rank3")]
    [InlineData(TorchRun, "w4")]
    [InlineData(Hydra, "rank1")]
    public void A_launcher_inside_a_Slurm_job_overrides_Slurm(string launcher, string name) =>
        Assert.Equal(name, Find($"{SlurmStep} {launcher}").Name);

    /// <summary>Many scripts for <c>srun</c> set RANK for PyTorch, and DeepSpeed sets it for each of its workers.</summary>
    [Fact]
    public void Slurm_ranks_apply_unless_each_task_has_started_several_workers()
    {
        Assert.Equal("node04-0", Find($"{SlurmStep} RANK=4 WORLD_SIZE=5").Name);
        Assert.Throws<DpwaConfigurationException>(() => Find($"{SlurmStep} RANK=8 WORLD_SIZE=10"));
    }

    [Fact]
    public void Srun_with_the_MPICH_interface_still_provides_peer_addresses() =>
        Assert.Equal("node04-0", Find($"{SlurmStep} PMI_RANK=4 PMI_SIZE=5 PMI_JOBID=2.0").Name);

    [Fact]
    public void Tasks_of_a_Slurm_step_get_the_same_worker_list_and_distinct_shards()
    {
        (int Node, int Local)[] tasks = [(0, 0), (0, 1), (1, 0), (2, 0), (3, 0)];
        WorkerInfo[] places = [.. tasks.Select(task => Find($"{SlurmStep} SLURM_NODEID={task.Node} SLURM_LOCALID={task.Local}"))];
        Assert.Equal(["node01-0", "node01-1", "node02-0", "node03-0", "node04-0"], places.Select(place => place.Name));
        Assert.All(places, place => Assert.Equal(places[0].Options.Workers, place.Options.Workers));
        Assert.Equal(Enumerable.Range(0, 5).Select(i => new DataShard(i, 5)), places.Select(place => place.Shard));
        Assert.Equal(5, places[0].Options.Workers.Select(node => node.Address).Distinct().Count());
        Assert.All(places[0].Options.Workers, node => Assert.InRange(node.Port, 1024, 32_767));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Tasks_of_a_Slurm_step_on_one_node_know_each_other(int local)
    {
        WorkerInfo task = Find($"{SlurmStep} SLURM_STEP_NODELIST=node01 SLURM_STEP_NUM_TASKS=2 SLURM_STEP_TASKS_PER_NODE=2 "
            + $"SLURM_NODEID=0 SLURM_LOCALID={local} SLURM_STEP_RESV_PORTS=12000-12001");

        Assert.Equal(["node01:12000", "node01:12001"], task.Options.Workers.Select(worker => worker.Address));
    }

    /// <summary>Jobs that share a machine have similar numbers, and a job has only a few steps at a time.</summary>
    [Fact]
    public void Slurm_jobs_and_steps_on_one_machine_have_different_ports_and_clusters()
    {
        DpwaOptions[] jobs = [.. Enumerable.Range(4711, 300).Select(job => Find($"{SlurmStep} SLURM_JOB_ID={job}").Options)];
        DpwaOptions[] steps =
        [
            .. Enumerable
                .Range(0, 10)
                .SelectMany(step =>
                    Enumerable.Range(4711, 10).Select(job => Find($"{SlurmStep} SLURM_JOB_ID={job} SLURM_STEP_ID={step}").Options)),
        ];
        foreach (DpwaOptions[] runs in (DpwaOptions[][])[jobs, steps])
        {
            Assert.Equal(runs.Length, runs.Select(run => run.Workers[0].Port).Distinct().Count());
            Assert.Equal(runs.Length, runs.Select(run => run.Cluster).Distinct().Count());
        }
    }

    [Fact]
    public void Ports_reserved_by_Slurm_are_used() =>
        Assert.Equal(
            [12_000, 12_001], Find($"{SlurmStep} SLURM_STEP_RESV_PORTS=12000-12001").Options.Workers.Take(2).Select(node => node.Port));

    [Fact]
    public void Pods_are_found_by_their_names() =>
        Assert.Equal(
            [
                "digits-0.digits.default.svc.cluster.local:23700",
                "digits-1.digits.default.svc.cluster.local:23700",
                "digits-2.digits.default.svc.cluster.local:23700",
                "digits-3.digits.default.svc.cluster.local:23700",
            ],
            Find(Pod).Options.Workers.Select(node => node.Address));

    [Theory]
    [InlineData("OMPI_COMM_WORLD_RANK=3", "OMPI_COMM_WORLD_RANK is set, but OMPI_COMM_WORLD_SIZE is not")]
    [InlineData("OMPI_COMM_WORLD_RANK=4 OMPI_COMM_WORLD_SIZE=4", "RANK is 4, but must be less than OMPI_COMM_WORLD_SIZE")]
    [InlineData("OMPI_COMM_WORLD_RANK=x OMPI_COMM_WORLD_SIZE=4", "OMPI_COMM_WORLD_RANK must be a non-negative integer, but is 'x'")]
    [InlineData("TORCHELASTIC_RUN_ID=7", "TORCHELASTIC_RUN_ID is set, but RANK is not")]
    [InlineData(SlurmStep + " SLURM_STEP_TASKS_PER_NODE=5", "SLURM_STEP_NODELIST has 4 nodes, but SLURM_STEP_TASKS_PER_NODE has 1")]
    [InlineData(SlurmStep + " SLURM_LOCALID=1", "SLURM_LOCALID is 1, but SLURM_STEP_TASKS_PER_NODE has no such task")]
    [InlineData(SlurmStep + " SLURM_STEP_NODELIST=node[01-04", "SLURM_STEP_NODELIST is 'node[01-04', which is not a valid node list")]
    [InlineData(SlurmStep + " SLURM_STEP_TASKS_PER_NODE=2,many", "SLURM_STEP_TASKS_PER_NODE is '2,many', which is not a list of numbers")]
    [InlineData(SlurmStep + " SLURM_STEP_RESV_PORTS=(null)", "SLURM_STEP_RESV_PORTS is '(null)', which is not a list of ports")]
    [InlineData(SlurmArray + " DPWA_WORLD_SIZE=8 SLURM_ARRAY_TASK_COUNT=3", "number the tasks without gaps, as in --array=0-2")]
    [InlineData(SlurmArray + " DPWA_WORLD_SIZE=4", "DPWA_WORLD_SIZE is 4, but Slurm array 70 has started 8 workers")]
    [InlineData("SLURM_JOB_ID=2 SLURM_NTASKS=4", "this Slurm job has 4 tasks, but only this worker was started")]
    [InlineData("DPWA_WORLD_SIZE=4", "DPWA_WORLD_SIZE is 4, but DPWA_RANK is not set, so the rank of this worker is unknown")]
    [InlineData("WORLD_SIZE=2", "WORLD_SIZE is 2, but RANK is not set, so the rank of this worker is unknown")]
    [InlineData("PMIX_RANK=0", "PMIX_RANK is 0, but the world size is unknown; set DPWA_RANK and DPWA_WORLD_SIZE")]
    [InlineData("HOROVOD_RANK=1 HOROVOD_SIZE=2",
        "this worker has rank 1 and world size 2 (from HOROVOD_RANK), but the addresses of its peers")]
    [InlineData("RANK=1 WORLD_SIZE=2", "write dpwa.yaml with 'workers' or 'discovery', start them with 'dpwa run'")]
    [InlineData("JOB_COMPLETION_INDEX=2", "set DPWA_WORLD_SIZE in the pod template to the Job's 'completions', or to 1")]
    [InlineData("JOB_COMPLETION_INDEX=4 DPWA_WORLD_SIZE=4", "JOB_COMPLETION_INDEX is 4 (zero-based), but DPWA_WORLD_SIZE is 4")]
    [InlineData("JOB_COMPLETION_INDEX=1 DPWA_WORLD_SIZE=4", "give the pod template a 'subdomain' and create a headless Service")]
    [InlineData("DPWA_RANK=1", "DPWA_RANK is set, but DPWA_WORLD_SIZE is not")]
    [InlineData("DPWA_NAME=w1", "DPWA_NAME is 'w1', but there is no dpwa.yaml in /here; set DPWA_CONFIG to the path of the configuration")]
    public void Conflicting_settings_give_an_actionable_error(string environment, string message) =>
        Assert.Contains(
            message, Assert.Throws<DpwaConfigurationException>(() => Find(environment)).Message, StringComparison.Ordinal);

    [Theory]
    [InlineData("a", "a")]
    [InlineData("a,b-1", "a b-1")]
    [InlineData("node[01-03,7]", "node01 node02 node03 node7")]
    [InlineData("n[09-10]", "n09 n10")]
    [InlineData("a[1-2]-x[0-1],b", "a1-x0 a1-x1 a2-x0 a2-x1 b")]
    [InlineData("rack[1-2]n[1,3].hpc", "rack1n1.hpc rack1n3.hpc rack2n1.hpc rack2n3.hpc")]
    public void Lists_of_machines_from_Slurm_are_read(string text, string machines) =>
        Assert.Equal(machines.Split(' '), SlurmLists.Hosts(text));

    /// <summary>Finds a worker's place in an environment. If a variable is given twice, the last one counts.</summary>
    internal static WorkerInfo Find(
        string environment, string directory = "/here", string host = "digits-2.digits.default.svc.cluster.local")
    {
        var variables = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (
            string[] pair in environment
                .Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)
                .Select(variable => variable.Split('=', 2)))
            variables[pair[0]] = pair[1];
        return WorkerInfo.FindIn(new LaunchEnvironment
        {
            Variable = variables.GetValueOrDefault,
            Directory = directory,
            TemporaryFolder = "/temporary",
            HostName = "box",
            Id = "12",
            FullHostName = () => host,
            Address = () => "10.0.0.7",
        });
    }
}
