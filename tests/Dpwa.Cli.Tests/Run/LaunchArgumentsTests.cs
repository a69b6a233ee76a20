using System.Runtime.Versioning;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Run;

/// <summary>The command lines that users of torchrun type. The interpreters are scripts that print their arguments.</summary>
[UnsupportedOSPlatform("windows")]
public sealed class LaunchArgumentsTests : TokenTest
{
    private readonly Dictionary<string, string> _variables;

    public LaunchArgumentsTests()
    {
        _variables = Home("machine");
        _variables["PATH"] = $"{Directory.CreateDirectory(Folder["bin"]).FullName}:{Environment.GetEnvironmentVariable("PATH")}";
        _variables["CUDA_VISIBLE_DEVICES"] = "-1";
        _variables["PYTHON_EXEC"] = "";
        _variables["DPWA_PYTHON"] = "";
        AddProgram("bin/python", "python");
        AddProgram("own.py", "itself");
        Folder.Write("train.py", "");
    }

    [Theory]
    [InlineData("--workers 1 train.py", "python train.py")]
    [InlineData("--workers=1 --no-pin train.py --config a --workers 5 -h -- -m", "python train.py --config a --workers 5 -h -- -m")]
    [InlineData("--workers 1 python -m package --json", "python -m package --json")]
    [InlineData("--workers 1 -m package.train -c {rank}", "python -m package.train -c 0")]
    [InlineData("--module --workers 1 package.train", "python -m package.train")]
    [InlineData("--standalone --nnodes=1 --nproc_per_node=1 train.py", "python train.py")]
    [InlineData("--workers 1 -- train.py --json", "python train.py --json")]
    [InlineData("--workers 1 ./own.py a", "python ./own.py a")]
    [InlineData("--workers 1 -- ./own.py a", "itself a")]
    [InlineData("--workers 1 --no-python ./own.py a", "itself a")]
    public async Task The_program_gets_its_interpreter_and_all_words_after_it(string line, string started)
    {
        Command run = await RunAsync(line);

        Assert.Equal((0, ""), (run.ExitCode, run.ErrorText));
        Assert.Contains($"w1 of 1 [{started}]", run.OutputText);
    }

    [Fact]
    public async Task An_assembly_runs_with_dotnet()
    {
        AddProgram("bin/dotnet", "dotnet");
        Folder.Write("Training.dll", "");

        Assert.Contains("[dotnet Training.dll --logs x]", (await RunAsync("--workers 1 Training.dll --logs x")).OutputText);
    }

    [Fact]
    public async Task The_Python_of_the_package_precedes_the_PATH_but_not_the_choice_of_the_user()
    {
        _variables["DPWA_PYTHON"] = AddProgram("installed", "installed");
        Assert.Contains("[installed train.py]", (await RunAsync("--workers 1 train.py")).OutputText);

        _variables["PYTHON_EXEC"] = AddProgram("chosen", "chosen");
        Assert.Contains("[chosen train.py]", (await RunAsync("--workers 1 train.py")).OutputText);
    }

    [Theory]
    [InlineData("2", 2)]
    [InlineData("gpu", 3)]
    [InlineData("auto", 3)]
    public async Task Nproc_per_node_counts_the_workers(string value, int workers)
    {
        _variables["CUDA_VISIBLE_DEVICES"] = "4,5,6";

        Assert.Contains($"w{workers} of {workers} [", (await RunAsync($"--nproc-per-node {value} train.py")).OutputText);
    }

    [Theory]
    [InlineData("cpu")]
    [InlineData("auto")]
    public async Task Without_a_GPU_nproc_per_node_counts_the_CPUs(string value)
    {
        Assert.SkipWhen(GpuList.MayHaveOtherBrand, "This machine may have a GPU.");

        Assert.Contains($"w1 of {Environment.ProcessorCount} [", (await RunAsync($"--nproc-per-node {value} train.py")).OutputText);
    }

    [Theory]
    [InlineData("train.py --config 'a b'", "train.py", "--config", "a b")]
    [InlineData("-m package.train", "-m", "package.train")]
    [InlineData("-- ./own.py", "--", "./own.py")]
    public async Task An_invitation_repeats_the_program_as_it_was_typed(string printed, params string[] program)
    {
        string[] options = ["--invite", "--workers", "3", "--nproc-per-node", "2", "--wait", "0", "--address", $"127.0.0.1:{Port}"];

        Command run = await Command.RunAsync(Folder.Location, _variables, ["run", .. options, .. program]);

        string invitation = run.Output.All.First(line => line.Contains("dpwa run --join"));
        Assert.Equal(printed, invitation.Trim().Split(' ', 5)[4]);
        Assert.Contains("w2 of 3 [", run.OutputText);
        Assert.DoesNotContain("w3 of 3 [", run.OutputText);
    }

    /// <summary>Both tokens are damaged, so the error shows which one was read.</summary>
    [Theory]
    [InlineData("--join train.py", "DPWA_TOKEN is neither")]
    [InlineData("--join python train.py", "DPWA_TOKEN is neither")]
    [InlineData("--join -m package.train", "DPWA_TOKEN is neither")]
    [InlineData("--join dpwa1-cut train.py", "The token is damaged")]
    [InlineData("--join token.txt train.py", "The token is damaged")]
    [InlineData("--join ./token.txt train.py", "The token is damaged")]
    [InlineData("--join missing.txt train.py", "The argument of --join is neither")]
    public async Task Join_tells_a_token_from_the_program(string line, string error)
    {
        File.SetUnixFileMode(Folder.Write("token.txt", "dpwa1-cut"), UnixFileMode.UserRead | UnixFileMode.UserExecute);
        _variables["DPWA_TOKEN"] = "nonsense";

        Assert.Contains(error, (await RunAsync(line)).ErrorText);
    }

    [Fact]
    public async Task A_detached_run_starts_the_same_program()
    {
        DpwaProcess run = await DpwaProcess.RunAsync(
            Folder.Location, _variables, "run", "--detach", "--workers", "1", "./own.py", "run", "--detach", "");
        await using (run)
        {
            Assert.Equal(0, run.ExitCode);
        }

        // The command returns before its worker starts.
        string log = Folder["dpwa-logs/w1.log"];
        while (!File.Exists(log) || !File.ReadAllText(log).Contains(']')) await Task.Delay(20, TestContext.Current.CancellationToken);
        await DpwaAsync("stop");
        Assert.Contains("[python ./own.py run --detach ]", File.ReadAllText(log));
    }

    [Theory]
    [InlineData("--worker 2 train.py", "Unknown option '--worker'. Did you mean '--workers'?")]
    [InlineData("--wrokers=2 -- python train.py", "Did you mean '--workers'?")]
    [InlineData("--nproc 2 train.py", "Did you mean '--nproc-per-node'?")]
    [InlineData("--workers 2 --epochs 3 train.py", "Unknown option '--epochs'. Put your program's options after its name")]
    [InlineData("train.py --workers 2", "Pass --workers N before the program")]
    [InlineData("--workers 2", "The program is missing")]
    [InlineData("--workers 2  train.py", "An argument is empty")]
    [InlineData("--workers 2 trian.py", "Cannot find the file 'trian.py'")]
    [InlineData("--workers 2 out/Training.dll", "Build it first")]
    [InlineData("--workers 2 start.sh", "write './start.sh'")]
    [InlineData("--nproc_per_node 0 train.py", "--nproc_per_node must be at least 1, or one of gpu, cpu and auto")]
    [InlineData("--nproc-per-node gpu train.py", "found no NVIDIA GPU")]
    [InlineData("--nproc-per-node 2 --workers 4 train.py", "Pass only one of them")]
    [InlineData("--nproc-per-node 2 --names w1 train.py", "cannot be combined")]
    [InlineData("--nproc-per-node 2 --nnodes 2 train.py", "--invite --workers N")]
    [InlineData("--standalone --join token.txt train.py", "--standalone cannot be combined")]
    [InlineData("--standalone --config two.yaml train.py", "has workers on other machines")]
    [InlineData("--master_port 29500 train.py", "torchrun's --master_port. Remove it")]
    [InlineData("--rdzv-backend=c10d --max-restarts 3 train.py", "--restart on-failure")]
    [InlineData("--run-path train.py", "no equivalent")]
    public async Task A_mistake_starts_nothing_and_says_what_to_type(string line, string advice)
    {
        AddProgram("start.sh", "script");
        Folder.Write("two.yaml", "workers: [{name: w1, host: 127.0.0.1, port: 23700}, {name: w2, host: 203.0.113.5, port: 23700}]\n");

        Command run = await RunAsync(line);

        Assert.Equal((2, ""), (run.ExitCode, run.OutputText));
        Assert.Contains(advice, run.ErrorText);
    }

    [Fact]
    public async Task The_help_fits_80_columns_and_has_every_option_that_is_not_hidden()
    {
        Command help = await RunAsync("--help");

        Assert.All(help.Output.All, line => Assert.True(line.Length <= 80, line));
        Assert.All(
            new Cli.Commands.RunCommand().Options.Where(option => !option.Hidden),
            option => Assert.Matches($@"(?m)^  (\S+, )*{option.Name}\b", help.OutputText));
    }

    private string AddProgram(string path, string name)
    {
        string file = Folder.Write(path, $"#!/bin/sh\necho \"$DPWA_NAME of $DPWA_WORLD_SIZE [{name} $*]\"\n");
        File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        return file;
    }

    private Task<Command> RunAsync(string line) => Command.RunAsync(Folder.Location, _variables, ["run", .. line.Split(' ')]);
}
