using System.Globalization;
using System.Net;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Run;

/// <summary>Workers with several GPUs, whose ranks torchrun starts.</summary>
public sealed class IslandTests : CommandTest
{
    private const string SayGpus = "echo \"$DPWA_NAME has [$CUDA_VISIBLE_DEVICES]\"";

    // Like torchrun, this program starts a rank in a session of its own and waits for it. The rank's argument is its handler of signals.
    private const string Launcher = """
        use POSIX; $| = 1; $SIG{TERM} = $SIG{INT} = sub { print "launcher asked\n"; exit 1 };
        if (fork) { wait; exit }
        setsid; $ENV{TORCHELASTIC_RUN_ID} = 1;
        exec 'perl', '-e', '$| = 1; $SIG{TERM} = $SIG{INT} = sub { eval $ARGV[0] };
            print "rank $$ of ", getppid, "\n"; sleep 1 while 1', @ARGV
        """;

    [Theory]
    [InlineData("/opt/bin/torchrun --standalone --nproc-per-node 4 train.py", 4)]
    [InlineData("uv run torchrun.exe --nproc_per_node=2 train.py --nproc_per_node 8", 2)]
    [InlineData("python -m torch.distributed.run --nproc-per-node=3 train.py", 3)]
    [InlineData("torchrun --nproc-per-node gpu train.py", null)]
    [InlineData("python train.py --nproc-per-node 4", null)]
    public void The_ranks_are_read_from_the_command(string command, int? ranks) =>
        Assert.Equal(ranks, Torchrun.RanksOf(command.Split(' ')));

    [Theory]
    [InlineData("a,b,c,d,e", "w1 has [a,b]", "w2 has [c,d]", "The run uses 4 of 5 GPUs, 2 per worker.")]
    [InlineData("-1", "w1 has [-1]", "w2 has [-1]", "No GPU was found")]
    public async Task Each_worker_gets_its_own_GPUs(string visible, string first, string second, string note)
    {
        Command run = await RunAsync(Visible(visible), "--workers 2 --gpus-per-worker 2 --verbose", SayGpus);

        Assert.All([first, second, note], text => Assert.Contains(text, run.OutputText));
    }

    [Theory]
    [InlineData("a,b", 2, "w2 keeps [b]")]
    [InlineData("b", 1, "w1 keeps [b]")]
    [InlineData("a,b", 1, "w1 keeps []")]
    public async Task GPUs_are_reserved_unless_the_only_worker_can_choose(string visible, int workers, string expected)
    {
        Command run = await RunAsync(Visible(visible), $"--workers {workers}", "echo \"$DPWA_NAME keeps [$DPWA_RESERVED_GPUS]\"");

        Assert.Contains(expected, run.OutputText);
    }

    [Theory]
    [InlineData("--workers 2 --gpus-per-worker 2", "requires 4 GPUs for 2 workers, but this machine has only 3")]
    [InlineData("--invite --workers 2 --gpus-per-worker 4", "requires 4 GPUs for 1 worker")]
    [InlineData("--workers 1", "Add '--gpus-per-worker 2'")]
    public async Task Nothing_starts_if_a_rank_would_have_no_GPU(string options, string error)
    {
        Command run = await RunAsync(Visible("0,1,2"), options, "touch started", "torchrun", "--nproc-per-node", "2");

        Assert.Contains(error, run.ErrorText);
        Assert.False(File.Exists(Folder["started"]));
    }

    [Fact]
    public async Task The_printed_join_command_has_the_number_of_GPUs()
    {
        int port = FreePorts.FindRange(IPAddress.Loopback, 1);
        string options = $"--invite --workers 2 --wait 0 --address 127.0.0.1:{port} --gpus-per-worker 2";

        Command run = await RunAsync(Visible("a,b,c"), options, SayGpus);

        Assert.Matches(@"dpwa run --join \S+ --gpus-per-worker 2 -- sh", run.OutputText);
        Assert.Contains("w1 has [a,b]", run.OutputText);
    }

    [Theory]
    [InlineData("1(x2)", 0, "0,1,2,3", "node2-0 has [0,1,2,3]")]
    [InlineData("2(x2)", 1, "0,1,2,3,4,5,6,7", "node2-1 has [4,5,6,7]")]
    [InlineData("2(x2)", 1, "4,5,6,7", "node2-1 has [4,5,6,7]")]
    [InlineData("2(x2)", 0, "0,1,2,3,4,5", "requires 8 GPUs for 2 workers")]
    public async Task A_task_of_Slurm_is_one_worker(string tasks, int local, string visible, string expected)
    {
        Dictionary<string, string> variables = new(Visible(visible))
        {
            ["SLURM_JOB_ID"] = "7",
            ["SLURM_STEP_ID"] = "0",
            ["SLURM_STEP_NODELIST"] = "node[1-2]",
            ["SLURM_STEP_NUM_TASKS"] = tasks.StartsWith('1') ? "2" : "4",
            ["SLURM_STEP_TASKS_PER_NODE"] = tasks,
            ["SLURM_NODEID"] = "1",
            ["SLURM_LOCALID"] = $"{local}",
        };

        Command run = await RunAsync(variables, "--gpus-per-worker 4", SayGpus);

        Assert.Contains(expected, run.OutputText + run.ErrorText);
    }

    [Theory]
    [InlineData("--workers 2", 0)]
    [InlineData("--no-pin", 1)]
    public async Task The_torchrun_of_a_machines_second_worker_takes_a_free_port(string options, int task)
    {
        Command run = await RunAsync(EndToEnd.SchedulerTests.Variables(task), options, "echo rank $DPWA_RANK standalone $PET_STANDALONE.");

        Assert.Contains("rank 1 standalone 1.", run.OutputText);
    }

    [Fact]
    public async Task The_ranks_divide_the_threads_of_their_worker()
    {
        Dictionary<string, string> variables = new(EndToEnd.SchedulerTests.Variables(0)) { ["CUDA_VISIBLE_DEVICES"] = "-1" };

        Command run = await RunAsync(variables, "--gpus-per-worker 2", "echo threads $OMP_NUM_THREADS, island ${DPWA_ISLAND:-unset}");

        Assert.Contains($"threads {Math.Max(1, Environment.ProcessorCount / 2)}, island unset", run.OutputText);
    }

    [Fact]
    public async Task A_worker_is_not_an_island_if_torchrun_has_started_its_launcher()
    {
        Dictionary<string, string> variables =
            new() { ["TORCHELASTIC_RUN_ID"] = "7", ["RANK"] = "1", ["WORLD_SIZE"] = "2", ["LOCAL_WORLD_SIZE"] = "2" };

        Assert.Contains("island 0", (await RunAsync(variables, "--no-pin", "echo island $DPWA_ISLAND")).OutputText);
    }

    [Fact]
    public async Task Each_worker_gets_a_MIG_device_that_the_driver_lists()
    {
        Assert.SkipWhen(Environment.GetEnvironmentVariable("CUDA_VISIBLE_DEVICES") is not null, "The GPUs are already chosen.");
        if (!OperatingSystem.IsLinux()) return;
        Folder.Write("nvidia-smi", """
            #!/bin/sh
            echo 'GPU 0: A100 (UUID: GPU-a)
              MIG 3g.20gb     Device  0: (UUID: MIG-b)
              MIG 3g.20gb     Device  1: (UUID: MIG-c)'
            """);
        File.SetUnixFileMode(Folder["nvidia-smi"], UnixFileMode.UserRead | UnixFileMode.UserExecute);
        Dictionary<string, string> variables = new() { ["PATH"] = $"{Folder.Location}:{Environment.GetEnvironmentVariable("PATH")}" };

        Command run = await RunAsync(variables, "--nproc-per-node gpu", SayGpus);

        Assert.All(["w1 has [MIG-b]", "w2 has [MIG-c]"], text => Assert.Contains(text, run.OutputText));
    }

    [Theory]
    [InlineData("TERM")]
    [InlineData("INT")]
    public async Task A_stop_goes_to_the_ranks_instead_of_their_launcher(string signal)
    {
        await using DpwaProcess dpwa = StartIsland("""print "saved\n"; exit""");
        await dpwa.Output.FirstAsync(line => line.Contains("| rank"));

        await dpwa.SignalAsync(signal);
        await dpwa.ExitCodeAsync();

        Assert.Equal(["saved"], File.ReadLines(Folder["dpwa-logs/w1.log"]).Skip(1));
    }

    [Fact]
    public async Task The_ranks_of_a_killed_launcher_end_before_the_restart()
    {
        await using DpwaProcess dpwa = StartIsland("ignore", "--restart", "on-failure", "--grace", "0.1");
        string first = await dpwa.Output.FirstAsync(line => line.Contains("| rank"));
        string[] words = first.Split(' ');

        _ = Libc.Kill(int.Parse(words[^1], CultureInfo.InvariantCulture), Libc.SigKill);
        await dpwa.Output.FirstAsync(line => line.Contains("| rank") && line != first);

        Assert.False(Signals.IsAlive(int.Parse(words[^3], CultureInfo.InvariantCulture)));
        await dpwa.SignalAsync("QUIT");
        await dpwa.ExitCodeAsync();
    }

    private static Dictionary<string, string> Visible(string devices) => new() { ["CUDA_VISIBLE_DEVICES"] = devices };

    private Task<Command> RunAsync(Dictionary<string, string> variables, string options, params string[] script)
    {
        TestLimits.NeedsLinux();
        return Command.RunAsync(Folder.Location, variables, ["run", .. options.Split(' '), "--", "sh", "-c", .. script]);
    }

    private DpwaProcess StartIsland(string handler, params string[] options)
    {
        TestLimits.NeedsLinux();
        return StartDpwa(["run", "--workers", "1", .. options, "--", "perl", "-e", Launcher, handler]);
    }
}
