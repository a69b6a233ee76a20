using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;

namespace Dpwa.Cli.Tests.Join;

/// <summary>Tests tokens, relays, <c>dpwa run --invite</c> and <c>--join</c> on one machine. tests/Long has the slow scenarios.</summary>
public sealed class InviteTests : TokenTest
{
    [Theory]
    [InlineData("--invite", "--invite requires --workers")]
    [InlineData("--invite --workers 2 --local 3", "the whole run has only 2 workers")]
    [InlineData("--invite --workers 2 --address 0.0.0.0", "--address must be a reachable host")]
    [InlineData("--invite --workers 2 --join", "run 'dpwa token' there")]
    [InlineData("--invite --workers 2 --local 2 --port 65535", "The port is too high")]
    [InlineData("--port 23700", "--port requires --invite or --join")]
    [InlineData("--run a", "--run requires --join")]
    [InlineData("--join --run ..", "The name of a run must have")]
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

    [Fact]
    public async Task An_unreachable_address_gives_advice_and_leaves_no_key_behind()
    {
        Command run = await RunAsync("machine", "--join", NewToken(), "--wait", "0");

        Assert.Equal(2, run.ExitCode);
        Assert.Contains($"Check that its firewall allows port {Port}.", run.ErrorText);
        Assert.Empty(Directory.GetFiles(Folder.Location, "*key", SearchOption.AllDirectories));
    }

    [Fact]
    public async Task A_machine_that_joins_leaves_no_key_on_its_disk_even_if_it_is_killed()
    {
        string token = NewToken();
        await using DpwaProcess killed = Start("machine", "--join", token);
        await killed.Output.FirstAsync(line => line.Contains("Check that 'dpwa relay' or a worker runs there"));
        await killed.SignalAsync("KILL");
        await killed.ExitCodeAsync();

        string[] texts = [.. Directory.GetFiles(Folder.Location, "*", SearchOption.AllDirectories).Select(File.ReadAllText)];
        var parsed = JoinToken.Parse(token);
        Assert.Contains(texts, text => text.Contains(parsed.Cluster));
        Assert.DoesNotContain(texts, text => text.Contains(parsed.Key) || text.Contains(token));
    }

    [Fact]
    [Slow]
    public async Task A_run_admits_only_its_own_token_and_only_as_many_workers_as_it_has_ranks()
    {
        await using DpwaProcess first = Start("first", "--invite", "--workers", "3", "--address", $"127.0.0.1:{Port}", "--wait", "0");
        string token = await TokenAsync(first);
        await first.Output.FirstAsync(line => line.Contains("has share 1 of 3"));

        Assert.Equal(token, (await Command.RunAsync(Folder.Location, Home("first"), "token", "--logs", "first")).OutputText);
        Assert.Contains("pass --workers", (await DpwaAsync("token", "relay.example.com")).ErrorText);
        Assert.Contains("the token does not belong to the run", (await RunAsync("stranger", "--join", NewToken())).ErrorText);
        await using DpwaProcess second = Start("second", "--join", Folder.Write("token.txt", $"{token}\n"));
        await second.Output.FirstAsync(line => line.Contains("This machine runs w2."));
        Dictionary<string, string> variables = new(Home("third")) { ["DPWA_TOKEN"] = token };
        Command byVariable = await Command.RunAsync(Folder.Location, variables, "run", "--logs", "third", "--join", "--", "env");
        Assert.Contains("DPWA_NAME=w3", byVariable.OutputText);
        Assert.Contains("DPWA_STARTS_RUN=0", byVariable.OutputText);
        Assert.DoesNotContain(token, byVariable.OutputText);
        Assert.Contains("w2 is still running", (await RunAsync("fourth", "--join", token, "--names", "w2", "--wait", "0")).ErrorText);
        Assert.Contains("This machine rejoins as w3.", (await RunAsync("third", "--join", token)).OutputText);
        Assert.Contains("DPWA_NAME=w3", File.ReadLines(Folder["third/w3.log"]));
    }

    [Fact]
    [Slow]
    public async Task Pull_gets_the_final_model_after_the_workers_have_gone_and_nothing_without_the_key()
    {
        const string file = "model.safetensors";
        string token = (await DpwaAsync("token", "--workers", "2", $"127.0.0.1:{Port}")).OutputText;
        Assert.Contains("Check that 'dpwa relay' or a worker runs there", (await DpwaAsync("pull", token, file)).ErrorText);
        await using DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "kept");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        Assert.Contains("the run has no model yet", (await DpwaAsync("pull", token, file)).ErrorText);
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

    [Fact]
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

    [Fact]
    public async Task An_invitation_names_the_settings_that_its_command_does_not_include()
    {
        Assert.DoesNotContain("on those machines too", (await InviteAsync("true")).Output);

        Folder.Write("dpwa.yaml", "lr_factor: 3\n");
        Dictionary<string, string> variables = new(Home("other")) { ["DPWA_SCALE_LR"] = "0", ["DPWA_EXCLUDE"] = "head.*" };
        Command run = await Command.RunAsync(
            Folder.Location, variables, "run", "--invite", "--workers", "1", "--address", $"127.0.0.1:{Port}", "--", "true");

        Assert.Contains("Set DPWA_SCALE_LR=0 on those machines too", run.OutputText);
        Assert.Contains("Set DPWA_EXCLUDE='head.*' on those machines too", run.OutputText);
        Assert.Contains("Use dpwa.yaml on those machines too", run.OutputText);
    }

    private async Task<(string Token, string Output)> InviteAsync(string script)
    {
        Command run = await Command.RunAsync(
            Folder.Location, Home("first"), "run", "--logs", "first", "--invite", "--workers", "1", "--address", $"127.0.0.1:{Port}",
            "--", "sh", "-c", script);
        return (run.Output.All.First(line => line.Contains("--join")).Trim().Split(' ')[3], run.OutputText);
    }

    private Task<Command> RunAsync(string machine, params string[] options) =>
        Command.RunAsync(Folder.Location, Home(machine), ["run", "--logs", machine, .. options, "--", "touch", "started"]);
}
