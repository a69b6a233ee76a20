using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Configuration.Launchers;

/// <summary>Tests how the launcher's environment and the configuration file are combined.</summary>
public sealed class WorkerInfoTests : IDisposable
{
    private const string TwoWorkers =
        "workers: [{name: w1, host: 10.0.0.1, port: 1}, {name: w2, host: 10.0.0.2, port: 1}]\nexchange_every: 7\n";

    private const string SlurmStep = "SLURM_NODEID=0 SLURM_LOCALID=0 SLURM_STEP_NUM_TASKS=2 SLURM_JOB_ID=2 SLURM_STEP_ID=0";

    private readonly TemporaryFolder _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void The_settings_of_the_file_apply_but_the_launcher_names_the_workers()
    {
        WorkerInfo place = Find(
            "SLURM_NODEID=1 SLURM_LOCALID=0 SLURM_STEP_NUM_TASKS=2 SLURM_STEP_NODELIST=a[1-2] SLURM_STEP_TASKS_PER_NODE=1(x2) "
                + "SLURM_JOB_ID=2 SLURM_STEP_ID=0",
            TwoWorkers);
        Assert.Equal(["a1-0", "a2-0"], place.Options.Workers.Select(node => node.Name));
        Assert.Equal(7, place.Options.ExchangeEvery);
    }

    /// <summary>A list of workers on 127.0.0.1 is left over from a run on one machine.</summary>
    [Theory]
    [InlineData("10.0.0.", "10.0.0.2:1")]
    [InlineData("127.0.0.", "10.0.0.7:0")]
    public void Torchrun_on_several_machines_uses_the_workers_in_the_file(string network, string address)
    {
        WorkerInfo place = Find(
            "RANK=1 WORLD_SIZE=2 LOCAL_RANK=0 LOCAL_WORLD_SIZE=1 MASTER_ADDR=node01 MASTER_PORT=29500 TORCHELASTIC_RUN_ID=7",
            TwoWorkers.Replace("10.0.0.", network, StringComparison.Ordinal));

        Assert.Equal((address, new DataShard(1, 2)), (place.Options.Workers.Single(node => node.Name == place.Name).Address, place.Shard));
        Assert.Equal(7, place.Options.ExchangeEvery);
    }

    [Fact]
    public void The_name_variable_overrides_every_launcher() =>
        Assert.Equal("w2", Find("DPWA_NAME=w2 OMPI_COMM_WORLD_RANK=0 OMPI_COMM_WORLD_SIZE=2", TwoWorkers).Name);

    [Theory]
    [InlineData(2, "127.0.0.1")]
    [InlineData(1, "10.0.0.7")]
    public void Only_workers_on_several_machines_can_be_reached_from_outside(int local, string host)
    {
        Assert.Equal(
            host, Find($"RANK=0 WORLD_SIZE=2 LOCAL_WORLD_SIZE={local} TORCHELASTIC_RUN_ID=none", TwoWorkers).Options.Workers[0].Host);
        Assert.Equal(
            host,
            Find($"OMPI_COMM_WORLD_RANK=0 OMPI_COMM_WORLD_SIZE=2 OMPI_COMM_WORLD_LOCAL_SIZE={local}", TwoWorkers).Options.Workers[0].Host);
    }

    [Theory]
    [InlineData("RANK=1 WORLD_SIZE=2 LOCAL_WORLD_SIZE=2 TORCHELASTIC_RUN_ID=none", false)]
    [InlineData("RANK=0 WORLD_SIZE=2 LOCAL_WORLD_SIZE=1 TORCHELASTIC_RUN_ID=7 MASTER_ADDR=a1 MASTER_PORT=29500", true)]
    [InlineData("RANK=1 WORLD_SIZE=2 LOCAL_WORLD_SIZE=1 TORCHELASTIC_RUN_ID=7 MASTER_ADDR=a1 MASTER_PORT=29500", true)]
    [InlineData("RANK=1 WORLD_SIZE=72 LOCAL_WORLD_SIZE=8 TORCHELASTIC_RUN_ID=7 MASTER_ADDR=a1 MASTER_PORT=29500", false)]
    [InlineData("OMPI_COMM_WORLD_RANK=0 OMPI_COMM_WORLD_SIZE=2 OMPI_COMM_WORLD_LOCAL_SIZE=2", false)]
    [InlineData("OMPI_COMM_WORLD_RANK=0 OMPI_COMM_WORLD_SIZE=2 OMPI_COMM_WORLD_LOCAL_SIZE=1", true)]
    [InlineData($"{SlurmStep} SLURM_STEP_NODELIST=a1 SLURM_STEP_TASKS_PER_NODE=2", false)]
    [InlineData($"{SlurmStep} SLURM_STEP_NODELIST=a[1-2] SLURM_STEP_TASKS_PER_NODE=1(x2)", true)]
    public void A_launcher_on_several_machines_gets_sparse_gossip(string variables, bool isSparse) =>
        Assert.Equal(isSparse ? "sparse" : "ad-psgd", GossipMethods.Resolve(Find(variables, "method: auto").Options, modelBytes: 1000));

    [Fact]
    public void A_rank_selects_a_worker_of_the_file()
    {
        Assert.Equal("w2", Find("DPWA_RANK=1 DPWA_WORLD_SIZE=2", TwoWorkers).Name);
        Assert.StartsWith("DPWA_RANK is set, but", Error("DPWA_RANK=1", TwoWorkers), StringComparison.Ordinal);
        Assert.EndsWith(
            "the file lists 2 workers, but this worker has rank 1 and world size 3 (from DPWA_RANK)",
            Error("DPWA_RANK=1 DPWA_WORLD_SIZE=3", TwoWorkers),
            StringComparison.Ordinal);
    }

    [Fact]
    public void Workers_with_only_a_launcher_rank_find_their_peers_in_the_file()
    {
        WorkerInfo place = Find("RANK=1 WORLD_SIZE=2 LOCAL_RANK=1", TwoWorkers);
        Assert.Equal(("w2", 1), (place.Name, place.LocalRank));
        Assert.Equal(new DataShard(1, 4), Find("RANK=1 WORLD_SIZE=4", "discovery: {folder: /shared/run}").Shard);
    }

    [Theory]
    [InlineData("DPWA_WORLD_SIZE=1 SLURM_LOCALID=1", 1)]
    [InlineData("DPWA_WORLD_SIZE=1 SLURM_LOCALID=0 OMPI_COMM_WORLD_LOCAL_RANK=2", 2)]
    [InlineData("DPWA_RANK=1 DPWA_WORLD_SIZE=2 SLURM_LOCALID=1 LOCAL_RANK=-1", 1)]
    [InlineData("MV2_COMM_WORLD_RANK=1 MV2_COMM_WORLD_SIZE=2 MV2_COMM_WORLD_LOCAL_RANK=1", 1)]
    [InlineData("DPWA_NAME=w2 DPWA_RANK=1 DPWA_WORLD_SIZE=2 SLURM_LOCALID=1", 0)]
    public void The_local_rank_is_the_launchers_even_if_the_rank_is_not(string environment, int localRank) =>
        Assert.Equal(localRank, Find(environment, TwoWorkers).LocalRank);

    /// <summary>Hydra moves each process to a folder of its own below that in which it was started.</summary>
    [Theory]
    [InlineData("DPWA_RANK=1 DPWA_WORLD_SIZE=2")]
    [InlineData("DPWA_NAME=w2 DPWA_CONFIG=dpwa.yaml")]
    public void The_file_is_found_in_the_launch_directory_after_a_chdir(string environment)
    {
        File.WriteAllText(Path.Combine(_directory.Location, "dpwa.yaml"), TwoWorkers);
        string moved = new DirectoryInfo(_directory.Location).CreateSubdirectory("outputs").FullName;
        Assert.Equal("w2", LaunchedTaskTests.Find($"{environment} PWD={_directory.Location}", moved).Name);
    }

    [Theory]
    [InlineData("DPWA_NAME=w2")]
    [InlineData("DPWA_RANK=1 DPWA_WORLD_SIZE=2")]
    [InlineData($"{SlurmStep} SLURM_STEP_NODELIST=a[1-2] SLURM_STEP_TASKS_PER_NODE=1(x2)")]
    public void Dpwa_yml_is_read_unless_there_is_a_file_of_each_name(string environment)
    {
        File.WriteAllText(Path.Combine(_directory.Location, "dpwa.yml"), TwoWorkers);
        Assert.Equal(7, LaunchedTaskTests.Find(environment, _directory.Location).Options.ExchangeEvery);
        Assert.Contains("dpwa.yml; move all settings into one of the two", Error(environment, TwoWorkers), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("", "")]
    [InlineData("", "---\n# max_upload: 5\n")]
    [InlineData("", "workers:\n#  - {name: w1, host: a, port: 1}\n")]
    [InlineData("", "exchange_every: 7")]
    [InlineData("DPWA_NAME=w2 DPWA_WORLD_SIZE=1", "")]
    public void A_worker_whose_file_lists_nobody_trains_alone_as_without_the_file(string environment, string yaml)
    {
        WorkerInfo place = Find(environment, yaml);
        Assert.Equal(new DataShard(0, 1), place.Shard);
        Assert.StartsWith("This worker is training alone", place.Description, StringComparison.Ordinal);
    }

    [Fact]
    public void Workers_meet_in_a_folder_beside_the_file_wherever_they_are_started() =>
        Assert.Equal(Path.Combine(_directory.Location, "run"), Find("", "discovery: {folder: run}").Options.Discovery!.Folder);

    [Fact]
    public void With_several_workers_and_no_name_the_message_says_what_to_do_and_shows_no_stack_trace()
    {
        DpwaConfigurationException exception = Assert.Throws<DpwaConfigurationException>(() => Find("", TwoWorkers));
        Assert.EndsWith(
            "the file lists 2 workers, but the rank of this one is not set; start them with 'dpwa run PROGRAM', or set "
                + "DPWA_WORLD_SIZE=1 to train alone",
            exception.Message,
            StringComparison.Ordinal);
        Assert.Equal(exception.Message, exception.ToString());
    }

    [Fact]
    public void A_discovered_worker_needs_no_name_or_rank()
    {
        WorkerInfo place = Find("", "discovery: {folder: /shared/run}");
        Assert.Equal("box-12", place.Name);
        Assert.Equal(["box-12 at 10.0.0.7:0"], place.Options.Workers.Select(node => node.ToString()));
        Assert.Equal(new DataShard(0, 1), place.Shard);
    }

    [Fact]
    public void The_rank_is_the_position_in_the_configuration()
    {
        var options = new DpwaOptions { Workers = [new("c", "host", 1), new("a", "host", 2), new("b", "host", 3)] };
        Assert.Equal(new DataShard(1, 3), DataShard.Of(options, "a"));
        Assert.Throws<DpwaConfigurationException>(() => DataShard.Of(options, "d"));
    }

    [Fact]
    public void A_discovered_worker_with_a_rank_gets_its_shard() =>
        Assert.Equal(new DataShard(2, 4), Find("DPWA_RANK=2 DPWA_WORLD_SIZE=4", "discovery: {folder: /shared/run}").Shard);

    [Theory]
    [InlineData("discovery: {}", "discovery needs exactly one of gossip and folder")]
    [InlineData("discovery: {folder: a, gossip: 2}", "discovery needs exactly one of gossip and folder")]
    public void Invalid_discovery_settings_are_an_error(string yaml, string message) =>
        Assert.Contains(message, Error("", yaml), StringComparison.Ordinal);

    private string Error(string environment, string yaml) =>
        Assert.Throws<DpwaConfigurationException>(() => Find(environment, yaml)).Message;

    private WorkerInfo Find(string environment, string yaml)
    {
        File.WriteAllText(Path.Combine(_directory.Location, "dpwa.yaml"), yaml);
        return LaunchedTaskTests.Find(environment, _directory.Location);
    }
}
