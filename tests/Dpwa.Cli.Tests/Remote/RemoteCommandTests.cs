using System.Net;
using System.Text.Json.Nodes;
using Dpwa.Cli.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Tests.Remote;

/// <summary>Tests <c>dpwa status</c>, <c>top</c> and <c>stop --all</c> with a token, against real processes.</summary>
public sealed class RemoteCommandTests : TokenTest
{
    [Theory]
    [InlineData("status --run a", "DPWA_TOKEN")]
    [InlineData("status TOKEN --config dpwa.yaml", "--config cannot be combined")]
    [InlineData("top TOKEN", "Check that 'dpwa relay' or a worker runs there")]
    [InlineData("stop TOKEN", "add --all")]
    [InlineData("stop --all", "DPWA_TOKEN")]
    [InlineData("stop --all TOKEN --grace 1", "cannot be combined with --all")]
    public async Task A_usage_error_suggests_a_fix_and_does_not_show_the_token(string arguments, string message)
    {
        string token = NewToken();

        Command run = await DpwaAsync(arguments.Replace("TOKEN", token).Split(' '));

        Assert.Equal(2, run.ExitCode);
        Assert.Contains(message, run.ErrorText);
        Assert.DoesNotContain(token, run.ErrorText);
    }

    [Fact]
    public async Task Without_workers_the_commands_say_so_and_write_nothing()
    {
        string token = NewToken();
        await using DpwaProcess relay = await StartRelayAsync(token);
        Dictionary<string, string> variables = new(Home("laptop")) { ["DPWA_TOKEN"] = token };

        Command status = await Command.RunAsync(Folder.Location, variables, "status");
        Command stop = await Command.RunAsync(Folder.Location, variables, "stop", "--all", "--run", "a");

        Assert.Equal((1, 1), (status.ExitCode, stop.ExitCode));
        Assert.Contains("No worker of the run is running", status.OutputText);
        Assert.Contains("dpwa runs", status.OutputText);
        Assert.Contains("No machine of the run 'a' is running", stop.ErrorText);
        Assert.False(Directory.Exists(variables["XDG_DATA_HOME"]));
        Assert.Contains("the token does not belong to the run", (await DpwaAsync("status", NewToken())).ErrorText);
    }

    [Fact]
    [Slow]
    public async Task A_program_that_has_not_joined_yet_is_shown_as_starting()
    {
        string token = NewToken();
        await using DpwaProcess relay = await StartRelayAsync(token);
        string address = $"127.0.0.1:{FreePorts.FindRange(IPAddress.Any, 1)}";
        await using DpwaProcess machine =
            StartOn("first", "run", "--join", token, "--address", address, "--", "sh", "-c", "echo importing; exec sleep 600");
        await machine.Output.FirstAsync(line => line.EndsWith("| importing", StringComparison.Ordinal));

        Command status = await DpwaAsync("status", token, "--timeout", "60");

        Assert.Matches("w1 +starting", status.OutputText);
    }

    [Fact]
    [Slow]
    public async Task A_named_run_is_watched_and_stopped_through_its_relay_and_then_continues()
    {
        string token = NewToken();
        await using DpwaProcess relay = await StartRelayAsync(token);
        string[] join = ["--join", token, "--run", "a", "--restart", "on-failure"];
        await using DpwaProcess first = Start("first", join);
        await using DpwaProcess second = Start("second", join);
        await WatchAndStopAsync([first, second], token, "--run", "a");

        await using DpwaProcess firstAgain = Start("first", join);
        await using DpwaProcess replacement = Start("third", join);
        await WatchAndStopAsync([firstAgain, replacement], token, "--run", "a");
    }

    [Fact]
    [Slow]
    public async Task A_run_without_a_relay_is_watched_and_stopped_through_its_first_worker()
    {
        await using DpwaProcess first = Start("first", "--invite", "--workers", "3", "--address", $"127.0.0.1:{Port}", "--wait", "0");
        string token = await TokenAsync(first);
        await using DpwaProcess second = Start("second", "--join", token);

        await WatchAndStopAsync([first, second], token);
    }

    /// <summary>Checks the commands on a run that has one worker on each of two machines, and a free rank.</summary>
    private async Task WatchAndStopAsync(DpwaProcess[] machines, params string[] run)
    {
        foreach (DpwaProcess machine in machines) await machine.Output.FirstAsync(line => line.Contains("keeps up"));

        Command status = await DpwaAsync(["status", .. run, "--timeout", "60"]);
        Assert.Equal(0, status.ExitCode);
        Assert.Contains("2 of 3 workers running", status.OutputText);
        Assert.DoesNotContain("not running", status.OutputText);

        // If the real standard output is a pipe, this command writes to it directly.
        await using DpwaProcess top =
            await DpwaProcess.RunAsync(Folder.Location, ["top", .. run, "--timeout", "60", "--rounds", "1", "--json"]);
        JsonArray workers = JsonNode.Parse(top.OutputText)!["workers"]!.AsArray();
        Assert.Equal(2, workers.Count(worker => (string?)worker!["machine"] == Environment.MachineName));

        Command stop = await DpwaAsync(["stop", "--all", .. run]);
        Assert.Equal(0, stop.ExitCode);
        Assert.Contains("Stopped 2 of 2 machines", stop.OutputText);
        foreach (DpwaProcess machine in machines)
        {
            Assert.Equal(0, await machine.ExitCodeAsync());
            Assert.Contains($"{Environment.UserName}@{Environment.MachineName} has stopped all machines", machine.Output.All[^1]);
        }
    }

    private async Task<DpwaProcess> StartRelayAsync(string token)
    {
        DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "kept");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        return relay;
    }
}
