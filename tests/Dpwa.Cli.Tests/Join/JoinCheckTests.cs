using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests that a run whose program never joins does not look like a success.</summary>
public sealed class JoinCheckTests : CommandTest
{
    private static readonly Dictionary<string, string> Checked = new() { [WorkerGroup.RequireJoinVariable] = "" };

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_program_that_never_joins_fails_the_run_and_is_not_restarted()
    {
        Command run = await RunAsync("--workers", "2", "--restart", "on-failure", "--", "dotnet", "--version");

        Assert.Equal(1, run.ExitCode);
        Assert.Contains("w2 failed: it never joined the run.", run.OutputText);
        Assert.Contains("add dpwa.join()", run.OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_single_worker_need_not_join() =>
        Assert.Equal(0, (await RunAsync("--workers", "1", "--", "dotnet", "--version")).ExitCode);

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_program_that_joins_succeeds_also_with_a_file_that_has_only_settings()
    {
        Folder.Write("dpwa.yaml", "method: sparse\n");
        Folder.Write("end", "");

        Command run = await RunAsync("--workers", "2", "--", "dotnet", DpwaProcess.Worker, "member", "end");

        Assert.Equal(0, run.ExitCode);
        Assert.Contains("This run uses the settings in dpwa.yaml, with 2 local workers", run.OutputText);
        Assert.Contains("method: sparse", (await DpwaAsync("run", "--workers", "2", "--", "cat", "{config}")).OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task The_missing_join_warning_appears_while_the_program_runs()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "The worker is a command of Unix.");
        var warned = new TaskCompletionSource();
        WorkerSpec worker = new("w1", [Dpwa.Cli.Run.RunPlan.FindProgram("sleep"), "600"], []) { HasPeers = true };
        using var group = new WorkerGroup([worker], what => _ = what is Notice { Name: "notJoined" } && warned.TrySetResult())
        {
            Reports = new(Folder["files"]),
            TimeToJoin = TimeSpan.Zero,
        };

        Task running = group.RunAsync();
        await warned.Task;

        Assert.False(running.IsCompleted);
        group.Kill();
        await running;
    }

    private Task<Command> RunAsync(params string[] arguments) => Command.RunAsync(Folder.Location, Checked, ["run", .. arguments]);
}
