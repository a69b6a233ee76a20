using System.Net;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests that a run whose program never joins does not look like a success.</summary>
public sealed class JoinCheckTests : CommandTest
{
    private static readonly Dictionary<string, string> Checked = new() { [WorkerGroup.RequireJoinVariable] = "" };

    [Fact]
    public async Task A_program_that_never_joins_fails_the_run_and_is_not_restarted()
    {
        Command run = await RunAsync("--workers", "2", "--restart", "on-failure", "--", "dotnet", "--version");

        Assert.Equal(1, run.ExitCode);
        Assert.Contains("w2 failed: it never joined the run.", run.OutputText);
        Assert.Contains("Call DpwaTraining.Join()", run.OutputText);
        Assert.DoesNotContain("PYTHONPATH", run.OutputText);
    }

    [Fact]
    public async Task A_single_worker_need_not_join() =>
        Assert.Equal(0, (await RunAsync("--workers", "1", "--", "dotnet", "--version")).ExitCode);

    [Fact]
    public async Task A_program_that_joins_succeeds_also_with_a_file_that_has_only_settings()
    {
        Folder.Write("dpwa.yaml", "method: sparse\n");
        Folder.Write("end", "");

        Command run = await RunAsync("--workers", "2", "--verbose", "--", "dotnet", DpwaProcess.Worker, "member", "end");

        Assert.Equal(0, run.ExitCode);
        Assert.Contains("This run uses the settings in dpwa.yaml, with 2 local workers", run.OutputText);
        Assert.Contains("method: sparse", (await DpwaAsync("run", "--workers", "2", "--", "cat", "{config}")).OutputText);
    }

    [Fact]
    public async Task Only_the_first_start_of_the_first_worker_starts_the_run()
    {
        TestLimits.NeedsLinux();
        const string script = "echo $DPWA_STARTS_RUN$DPWA_FIRST_ON_MACHINE; test $DPWA_RESTART_COUNT = 1";

        await RunAsync("--workers", "2", "--restart", "on-failure", "--", "sh", "-c", script);

        Assert.Equal(["11", "01"], File.ReadAllLines(Folder["dpwa-logs/w1.log"]));
        Assert.Equal(["00", "00"], File.ReadAllLines(Folder["dpwa-logs/w2.log"]));
    }

    [Fact]
    public async Task A_replacement_for_rank_0_does_not_start_the_run()
    {
        TestLimits.NeedsLinux();
        await DpwaAsync("init", "--workers", "2", "--port", $"{FreePorts.FindRange(IPAddress.Loopback, 2)}");
        File.AppendAllText(Folder["dpwa.yaml"], "timeout_ms: 60000\n");
        await using DpwaProcess other =
            StartDpwa("run", "--names", "w2", "--logs", "other", "--", "dotnet", DpwaProcess.Worker, "member", "end");
        await other.Output.FirstAsync(line => line.Contains("has share"));

        await RunAsync("--names", "w1", "--", "sh", "-c", "echo $DPWA_STARTS_RUN$DPWA_FIRST_ON_MACHINE");

        Assert.Equal(["01"], File.ReadAllLines(Folder["dpwa-logs/w1.log"]));
    }

    [Fact]
    public async Task A_program_that_fails_after_the_end_of_its_run_is_not_restarted()
    {
        TestLimits.NeedsLinux();
        Folder.Write("end", "");
        string script = $"dotnet {DpwaProcess.Worker} member end; test $DPWA_RESTART_COUNT = 1";

        Assert.Equal(1, (await RunAsync("--workers", "1", "--restart", "on-failure", "--", "sh", "-c", script)).ExitCode);
    }

    private Task<Command> RunAsync(params string[] arguments) => Command.RunAsync(Folder.Location, Checked, ["run", .. arguments]);
}
