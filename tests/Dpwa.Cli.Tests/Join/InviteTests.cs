using System.Net;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Tests.Support;
using Dpwa.Cluster.Rendezvous;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests tokens, relays, <c>dpwa run --invite</c> and <c>--join</c> on one machine. tests/Long has the tests on several.</summary>
public sealed class InviteTests : CommandTest
{
    private readonly int _port = FreePorts.FindRange(IPAddress.Any, 1);

    [Theory]
    [InlineData("--invite", "--invite requires --workers")]
    [InlineData("--invite --workers 2 --local 3", "the whole run has only 2 workers")]
    [InlineData("--invite --workers 2 --address 0.0.0.0", "--address must be a reachable host")]
    [InlineData("--invite --workers 2 --join", "run 'dpwa token' there")]
    [InlineData("--invite --workers 2 --local 2 --port 65535", "The port is too high")]
    [InlineData("--port 23700", "--port requires --invite or --join")]
    [InlineData("--join", "DPWA_TOKEN")]
    [InlineData("--join --no-pin dpwa1-secret", "The token must come directly after --join.")]
    [InlineData("--join token.txt", "neither a file nor a token")]
    [InlineData("--join dpwa1-WDEQj25QO8M-C-pEWYMbUwMAAACUXDIwMy4wLjExMy", "The token is damaged")]
    public async Task A_usage_error_starts_nothing_and_suggests_a_fix(string options, string message)
    {
        Command run = await RunAsync("machine", options.Split(' '));

        Assert.Equal(2, run.ExitCode);
        Assert.Contains(message, run.ErrorText);
        Assert.False(File.Exists(Folder["started"]));
    }

    [Theory]
    [InlineData("", "Name a relay")]
    [InlineData(" host 443", "'443' is not a host")]
    [InlineData(" host --port 443", "'--port' is not a host")]
    [InlineData(" me@host", "'me@host' is not a host")]
    public async Task A_token_needs_valid_addresses(string addresses, string message)
    {
        Command run = await DpwaAsync($"token --workers 2{addresses}".Split(' '));

        Assert.Equal((2, ""), (run.ExitCode, run.OutputText));
        Assert.Contains(message, run.ErrorText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task An_unreachable_address_gives_advice_and_leaves_no_key_behind()
    {
        Command run = await RunAsync("machine", "--join", NewToken(), "--wait", "0");

        Assert.Equal(2, run.ExitCode);
        Assert.Contains($"Check that its firewall allows port {_port}.", run.ErrorText);
        Assert.Empty(Directory.GetFiles(Folder.Location, "key", SearchOption.AllDirectories));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_join_that_was_killed_while_it_waited_leaves_no_second_key()
    {
        string token = NewToken();
        await using DpwaProcess killed = Start("machine", "--join", token);
        await killed.Output.FirstAsync(line => line.Contains("Check that 'dpwa relay' or a worker runs there"));
        await killed.SignalAsync("KILL");
        await killed.ExitCodeAsync();
        Assert.Single(Directory.GetFiles(Folder.Location, "key", SearchOption.AllDirectories));

        await RunAsync("machine", "--join", token, "--wait", "0");

        Assert.Empty(Directory.GetFiles(Folder.Location, "key", SearchOption.AllDirectories));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_run_admits_only_its_own_token_and_only_as_many_workers_as_it_has_ranks()
    {
        await using DpwaProcess first = Start("first", "--invite", "--workers", "3", "--address", $"127.0.0.1:{_port}", "--wait", "0");
        string token = await TokenAsync(first);
        await first.Output.FirstAsync(line => line.Contains("has share 1 of 3"));

        Assert.Equal(token, (await Command.RunAsync(Folder.Location, Home("first"), "token", "--logs", "first")).OutputText);
        Assert.Contains("pass --workers", (await DpwaAsync("token", "relay.example.com")).ErrorText);
        Assert.Contains("the token does not belong to the run", (await RunAsync("stranger", "--join", NewToken())).ErrorText);
        await using DpwaProcess second = Start("second", "--join", Folder.Write("token.txt", $"{token}\n"));
        await second.Output.FirstAsync(line => line.Contains("This machine runs w2 (1 of 3 workers)."));
        Dictionary<string, string> variables = new(Home("third")) { ["DPWA_TOKEN"] = token };
        Command byVariable = await Command.RunAsync(Folder.Location, variables, "run", "--logs", "third", "--join", "--", "env");
        Assert.Contains("DPWA_NAME=w3", byVariable.OutputText);
        Assert.Contains("DPWA_STARTS_RUN=0", byVariable.OutputText);
        Assert.DoesNotContain(token, byVariable.OutputText);
        Assert.Contains("w2 is still running", (await RunAsync("fourth", "--join", token, "--names", "w2", "--wait", "0")).ErrorText);
        Assert.Contains("This machine rejoins as w3 (1 of 3 workers).", (await RunAsync("third", "--join", token)).OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Machines_start_before_their_relay_take_over_a_dead_rank_and_do_not_train_a_complete_run_again()
    {
        string token = (await DpwaAsync("token", "--workers", "2", $"127.0.0.1:{_port}")).OutputText;
        await using DpwaProcess first = Start("first", "--join", token);
        await first.Output.FirstAsync(line => line.Contains("Check that 'dpwa relay' or a worker runs there"));
        await using DpwaProcess relay = StartOn("relay", "relay", token);
        await first.Output.FirstAsync(line => line.Contains("has share 1 of 2"));
        await using DpwaProcess old = Start("old", "--join", token);
        await old.Output.FirstAsync(line => line.Contains("knows all"));

        await using DpwaProcess successor = Start("successor", "--join", token);
        await successor.Output.FirstAsync(line => line.Contains("all 2 ranks are in use"));
        await old.SignalAsync("KILL");
        await successor.Output.FirstAsync(line => line.Contains("has share 2 of 2"));

        Folder.Write("end", "");
        Assert.Equal((0, 0), (await first.ExitCodeAsync(), await successor.ExitCodeAsync()));
        await relay.SignalAsync("TERM");
        Assert.Equal(0, await relay.ExitCodeAsync());
        await using DpwaProcess again = StartOn("relay", "relay", token);
        Command late = await RunAsync("late", "--join", token);
        Assert.Equal((0, false), (late.ExitCode, File.Exists(Folder["started"])));
        Assert.Contains("The run of this token is already complete", late.OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Pull_gets_the_final_model_after_the_workers_have_gone_and_nothing_without_the_key()
    {
        const string file = "model.safetensors";
        string token = (await DpwaAsync("token", "--workers", "2", $"127.0.0.1:{_port}")).OutputText;
        Assert.Contains("Check that 'dpwa relay' or a worker runs there", (await DpwaAsync("pull", token, file)).ErrorText);
        await using DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "kept");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        Assert.Contains("no relay has a model", (await DpwaAsync("pull", token, file)).ErrorText);
        Folder.Write("end", "");
        await using DpwaProcess both = Start("both", "--join", token, "--local", "2");
        Assert.Equal(0, await both.ExitCodeAsync());

        Assert.Contains("the token does not belong to the run", (await DpwaAsync("pull", NewToken(), file)).ErrorText);
        Assert.Contains("must name a safetensors file", (await DpwaAsync("pull", token, "model.pt")).ErrorText);
        Assert.Contains("Cannot write", (await DpwaAsync("pull", token, $"end/{file}")).ErrorText);
        Assert.Empty(Directory.GetFiles(Folder.Location, "model*"));
        Assert.Contains("Saved the final model", (await DpwaAsync("pull", token, file)).OutputText);
        Assert.True(File.Exists(Folder[file]));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_restarted_relay_learns_that_the_run_ended_during_its_outage()
    {
        string token = (await DpwaAsync("token", "--workers", "1", $"127.0.0.1:{_port}")).OutputText;
        await using DpwaProcess relay = StartOn("relay", "relay", token), only = Start("only", "--join", token);
        await only.Output.FirstAsync(line => line.Contains("knows all"));
        await relay.SignalAsync("KILL");

        Folder.Write("end", "");
        await only.Output.FirstAsync(line => line.Contains("to tell the relay that the run has ended"));
        await using DpwaProcess again = StartOn("relay", "relay", token);

        await again.Output.FirstAsync(line => line.Contains("The run is complete"));
        Assert.Equal(0, await only.ExitCodeAsync());
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_later_machine_says_that_the_run_was_stopped_and_how_to_continue()
    {
        string token = (await DpwaAsync("token", "--workers", "1", $"127.0.0.1:{_port}")).OutputText;
        Array.ForEach(["stops", "end"], name => Folder.Write(name, ""));
        await using DpwaProcess relay = StartOn("relay", "relay", token), only = Start("only", "--join", token);
        await relay.Output.FirstAsync(line => line.Contains("The run was stopped"));

        Command late = await RunAsync("late", "--join", token);

        Assert.Equal((0, false), (late.ExitCode, File.Exists(Folder["started"])));
        Assert.Matches("was stopped before it was complete.*new token", late.OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_machine_whose_rank_was_taken_over_stops_and_says_so()
    {
        await using DpwaProcess first = Start("first", "--invite", "--workers", "2", "--address", $"127.0.0.1:{_port}", "--wait", "0");
        string token = await TokenAsync(first);
        await using DpwaProcess old = StartOn("old", "run", "--logs", "old", "--join", token, "--", "sleep", "600");
        await old.Output.FirstAsync(line => line.Contains("w2 started"));
        await old.SignalAsync("STOP");

        await using DpwaProcess successor = Start("successor", "--join", token);
        await successor.Output.FirstAsync(line => line.Contains("has share 2 of 2"));
        await old.SignalAsync("CONT");

        Assert.Equal(1, await old.ExitCodeAsync());
        Assert.Contains("Another machine has taken over w2", old.OutputText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_restarted_inviter_keeps_its_token_and_the_assigned_ranks()
    {
        string[] invite = ["--invite", "--workers", "3", "--address", $"127.0.0.1:{_port}"];
        await using DpwaProcess first = Start("first", invite);
        string token = await TokenAsync(first);
        await using DpwaProcess second = Start("second", "--join", token);
        await first.Output.FirstAsync(line => line.Contains("w2 joined"));
        await first.SignalAsync("KILL");
        await first.ExitCodeAsync();

        await using DpwaProcess again = Start("first", invite);

        Assert.Equal(token, await TokenAsync(again));
        await using DpwaProcess third = Start("third", "--join", token);
        Assert.Contains("runs w3", await third.Output.FirstAsync(line => line.Contains("This machine runs")));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Only_the_same_command_rejoins_an_unfinished_training()
    {
        const string script = "echo count $DPWA_RESTART_COUNT $DPWA_STARTS_RUN; test -e succeed";
        (string token, string output) = await InviteAsync(script);
        Assert.Contains("| count 0 1", output);
        foreach (int count in (int[])[1, 2])
        {
            (string same, output) = await InviteAsync(script);
            Assert.Equal(token, same);
            Assert.Contains("Rejoining the unfinished run", output);
            Assert.Contains($"| count {count} 0", output);
        }

        (string other, output) = await InviteAsync($"{script} # another");
        Assert.NotEqual(token, other);
        Assert.Contains("Starting a new run with a new token, because the previous one used a different command", output);
        Assert.Contains("| count 0 1", output);

        Folder.Write("succeed", "");
        Assert.Equal(token, (await InviteAsync(script)).Token);
        (string next, output) = await InviteAsync(script);
        Assert.DoesNotContain(next, (string[])[token, other]);
        Assert.Contains("because the previous one has completed", output);
        Assert.Contains("has already ended", (await RunAsync("first", "--join", token)).ErrorText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_machine_that_has_completed_a_training_does_not_train_it_again_alone()
    {
        string token;
        await using (DpwaProcess first = Start("first", "--invite", "--workers", "2", "--address", $"127.0.0.1:{_port}", "--wait", "0"))
        {
            token = await TokenAsync(first);
            await first.Output.FirstAsync(line => line.Contains("has share 1 of 2"));
            Assert.Equal(0, (await RunAsync("second", "--join", token)).ExitCode);
        }

        File.Delete(Folder["started"]);
        Command again = await RunAsync("second", "--join", token, "--wait", "0");

        Assert.Equal(2, again.ExitCode);
        Assert.Contains("The run of this token has already ended", again.ErrorText);
        Assert.False(File.Exists(Folder["started"]));
        Assert.Empty(Directory.GetFiles(Folder["second-data"], "key", SearchOption.AllDirectories));
    }

    private async Task<(string Token, string Output)> InviteAsync(string script)
    {
        Command run = await Command.RunAsync(
            Folder.Location, Home("first"), "run", "--logs", "first", "--invite", "--workers", "1", "--address", $"127.0.0.1:{_port}",
            "--", "sh", "-c", script);
        return (run.Output.All.First(line => line.Contains("--join")).Trim().Split(' ')[3], run.OutputText);
    }

    private static async Task<string> TokenAsync(DpwaProcess inviter) =>
        (await inviter.Output.FirstAsync(line => line.Contains("--join"))).Trim().Split(' ')[3];

    private DpwaProcess Start(string machine, params string[] options) =>
        StartOn(machine, ["run", "--logs", machine, .. options, "--", "dotnet", DpwaProcess.Worker, "member", "end"]);

    private DpwaProcess StartOn(string machine, params string[] arguments) =>
        DpwaProcess.StartCommand(Folder.Location, Home(machine), ["dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), .. arguments]);

    private string NewToken() => JoinToken.Of(JoinToken.NewKey(), workers: 3, new WorkerAddress("", "127.0.0.1", _port))!.Encode();

    private Dictionary<string, string> Home(string machine)
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Only Linux lets a test choose the folder for the key.");
        return new() { ["XDG_DATA_HOME"] = Folder[$"{machine}-data"] };
    }

    private Task<Command> RunAsync(string machine, params string[] options) =>
        Command.RunAsync(Folder.Location, Home(machine), ["run", "--logs", machine, .. options, "--", "touch", "started"]);
}
