using System.Text.Json;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.EndToEnd;

/// <summary>Observes a run from another terminal.</summary>
public sealed class WatchingTests : CommandTest
{
    private const string Enter = "\e[?1049h", Leave = "\e[?1049l";

    [Fact]
    public async Task Status_top_and_check_see_a_runs_workers_and_one_signal_stops_them_cleanly()
    {
        TestLimits.NeedsLinux();
        Folder.Write("dpwa.yaml", "timeout_ms: 60000\n");
        await using DpwaProcess run = StartDpwa("run", "--workers", "2", "--grace", "100", "--", "dotnet", DpwaProcess.Worker);
        await run.Output.FirstAsync(line => line.Contains("Averaged w1"));
        await run.Output.FirstAsync(line => line.Contains("Averaged w2"));

        JsonElement status = await JsonAsync("status");
        Assert.Equal(2, status.GetProperty("running").GetInt32());
        Assert.True(status.GetProperty("consensusDistance").GetDouble() >= 0);
        Assert.All(status.GetProperty("workers").EnumerateArray(), worker =>
        {
            Assert.Equal("running", worker.GetProperty("state").GetString());
            Assert.NotEqual(0, worker.GetProperty("updates").GetInt64());
            Assert.NotEqual(0, worker.GetProperty("exchanges").GetInt64());
            Assert.NotEqual(0, worker.GetProperty("bytesIn").GetInt64());
            Assert.InRange(worker.GetProperty("score").GetDouble(), 10, 1000);
        });

        Command table = await RunAsync("status");
        Assert.StartsWith("worker", table.Output.All[0]);
        Assert.Contains(table.Output.All, line => line.StartsWith("w1      running", StringComparison.Ordinal));
        Assert.Contains(table.Output.All, line => line.StartsWith("2 of 2 workers running, consensus distance ", StringComparison.Ordinal));
        Assert.StartsWith("consensus distance  how far", table.Output.All[^1]);

        JsonElement check = await JsonAsync("check", "--running");
        Assert.Equal(["w1 to w2", "w2 to w1"], check.GetProperty("links").EnumerateArray().Select(link =>
            $"{link.GetProperty("from")} to {link.GetProperty("to")}"));
        JsonElement[] workers = check.GetProperty("workers").EnumerateArray().ToArray();
        Assert.NotNull(Assert.Single(workers.Select(worker => worker.GetProperty("model").GetString()).Distinct()));

        long[] steps =
        [.. (await TopAsync("--rounds", "3", "--json")).Select(line =>
            JsonDocument.Parse(line).RootElement.GetProperty("workers")[0].GetProperty("updates").GetInt64())];
        Assert.Equal(3, steps.Length);
        Assert.Equal(steps.Order(), steps);
        IReadOnlyList<string> lines = await TopAsync("--rounds", "2");
        Assert.Equal(2, lines.Count(line => line.StartsWith("2 of 2 workers running", StringComparison.Ordinal)));
        Assert.DoesNotContain(lines, line => line.Contains('\e'));
        string screen = await Terminal.RunAsync(Folder.Location, 100, 20, "top", "--interval", "0.1", "--rounds", "3", "--timeout", "60");
        Assert.Contains(
            "2 of 2 workers run", screen[screen.IndexOf(Enter, StringComparison.Ordinal)..screen.IndexOf(Leave, StringComparison.Ordinal)]);
        Assert.Contains("\e[?25h", screen[screen.LastIndexOf("\e[?25l", StringComparison.Ordinal)..]);

        await run.SignalAsync("INT");

        Assert.Equal(130, await run.ExitCodeAsync());
        Assert.Equal(2, run.Output.All.Count(line => line.EndsWith("| ended", StringComparison.Ordinal)));
        Command late = await RunAsync("status", "--config", "dpwa-logs/dpwa-run.yaml");
        Assert.Equal(1, late.ExitCode);
        Assert.Contains("No worker is running: the run has ended or has not started yet.", late.OutputText);
    }

    private Task<Command> RunAsync(params string[] arguments) => DpwaAsync([.. arguments, "--timeout", "60"]);

    /// <summary>Returns the lines of <c>dpwa top</c>, which writes to the standard output of its process.</summary>
    private async Task<IReadOnlyList<string>> TopAsync(params string[] arguments)
    {
        await using DpwaProcess top = await DpwaProcess.RunAsync(
            Folder.Location, ["top", "--interval", "0.1", "--timeout", "60", .. arguments]);
        return [.. top.Output.All];
    }

    /// <summary>Returns the object that a command prints, which must succeed.</summary>
    private async Task<JsonElement> JsonAsync(params string[] arguments)
    {
        Command command = await RunAsync([.. arguments, "--json"]);
        Assert.True(command.ExitCode == 0, command.OutputText + command.ErrorText);
        return JsonDocument.Parse(command.OutputText).RootElement;
    }
}
