using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Commands;

/// <summary>Restarts and replaces the machines of a run. Leases expire on the real clock here, and on a virtual one in RankTests.</summary>
public sealed class RestartTests : TokenTest
{
    [Fact]
    public async Task Machines_start_before_their_relay_take_over_a_dead_rank_and_do_not_train_a_complete_run_again()
    {
        string token = NewToken(workers: 2);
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
        await using DpwaProcess late = await RunAsync("late", "--join", token);
        Assert.Equal((0, false), (late.ExitCode, File.Exists(Folder["started"])));
        Assert.Contains("The run of this token is already complete", late.OutputText);
    }

    [Fact]
    public async Task A_restarted_relay_learns_that_the_run_ended_during_its_outage()
    {
        string token = NewToken(workers: 1);
        await using DpwaProcess relay = StartOn("relay", "relay", token), only = Start("only", "--join", token);
        await only.Output.FirstAsync(line => line.Contains("knows all"));
        await relay.SignalAsync("KILL");

        Folder.Write("end", "");
        await only.Output.FirstAsync(line => line.Contains("to tell the relay that the run has ended"));
        await using DpwaProcess again = StartOn("relay", "relay", token);

        await again.Output.FirstAsync(line => line.Contains("The run is complete"));
        Assert.Equal(0, await only.ExitCodeAsync());
    }

    [Fact]
    public async Task A_later_machine_says_that_the_run_was_stopped_and_how_to_continue()
    {
        string token = NewToken(workers: 1);
        Array.ForEach(["stops", "end"], name => Folder.Write(name, ""));
        await using DpwaProcess relay = StartOn("relay", "relay", token), only = Start("only", "--join", token);
        await relay.Output.FirstAsync(line => line.Contains("The run was stopped"));

        await using DpwaProcess late = await RunAsync("late", "--join", token);

        Assert.Equal((0, false), (late.ExitCode, File.Exists(Folder["started"])));
        Assert.Matches("was stopped before it was complete.*new name", late.OutputText);
    }

    [Fact]
    public async Task A_machine_whose_rank_was_taken_over_stops_and_says_so()
    {
        await using DpwaProcess first = Start("first", "--invite", "--workers", "2", "--address", $"127.0.0.1:{Port}", "--wait", "0");
        string token = await TokenAsync(first);
        await using DpwaProcess old = StartOn("old", "run", "--logs", "old", "--verbose", "--join", token, "--", "sleep", "600");
        await old.Output.FirstAsync(line => line.Contains("w2 started"));
        await old.SignalAsync("STOP");

        await using DpwaProcess successor = Start("successor", "--join", token);
        await successor.Output.FirstAsync(line => line.Contains("has share 2 of 2"));
        await old.SignalAsync("CONT");

        Assert.Equal(1, await old.ExitCodeAsync());
        Assert.Contains("Another machine has taken over w2", old.OutputText);
    }

    [Fact]
    public async Task A_restarted_inviter_keeps_its_token_and_the_assigned_ranks()
    {
        string[] invite = ["--invite", "--workers", "3", "--address", $"127.0.0.1:{Port}"];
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

    [Fact]
    public async Task A_machine_that_has_completed_a_training_does_not_train_it_again_alone()
    {
        string token;
        await using (DpwaProcess first = Start("first", "--invite", "--workers", "2", "--address", $"127.0.0.1:{Port}", "--wait", "0"))
        {
            token = await TokenAsync(first);
            await first.Output.FirstAsync(line => line.Contains("has share 1 of 2"));
            await using DpwaProcess second = await RunAsync("second", "--join", token);
            Assert.Equal(0, second.ExitCode);
        }

        File.Delete(Folder["started"]);
        await using DpwaProcess again = await RunAsync("second", "--join", token, "--wait", "0");

        Assert.Equal(2, again.ExitCode);
        Assert.Contains("The run of this token has already ended", again.ErrorText);
        Assert.False(File.Exists(Folder["started"]));
        Assert.Empty(Directory.GetFiles(Folder["second-data"], "key", SearchOption.AllDirectories));
    }

    private Task<DpwaProcess> RunAsync(string machine, params string[] options) =>
        DpwaProcess.RunAsync(Folder.Location, Home(machine), ["run", "--logs", machine, .. options, "--", "touch", "started"]);
}
