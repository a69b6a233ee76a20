using System.Text.Json.Nodes;
using Dpwa.Cli.Relaying;
using Dpwa.Cli.Tests.Support;
using Dpwa.Ranks;

namespace Dpwa.Cli.Tests.Relaying;

/// <summary>Tests which token may use the folder of a relay, and <c>dpwa token --rotate</c>.</summary>
public sealed class RotationTests : TokenTest
{
    private const int Samples = 1200;
    private const int Steps = 300;

    [Fact]
    public async Task A_relay_does_not_start_on_the_runs_of_another_token()
    {
        KeepRun(NewToken());

        Command relay = await DpwaAsync("relay", NewToken(), "--keep", "runs");

        Assert.Equal(2, relay.ExitCode);
        Assert.Contains("has runs of another token", relay.ErrorText);
        Assert.Contains("dpwa token --rotate runs", relay.ErrorText);
    }

    [Fact]
    public void A_folder_without_runs_takes_any_token()
    {
        Claim(NewToken());

        Assert.Empty(Claim(NewToken()));
    }

    [Fact]
    public async Task A_folder_that_a_relay_uses_takes_neither_a_second_relay_nor_a_new_key()
    {
        string token = NewToken();
        KeepRun(token);
        using var running = KeepFolder.Lock(Folder["runs"], remedy: "");

        Command relay = await DpwaAsync("relay", token, "--keep", "runs");
        Command rotation = await DpwaAsync("token", "--rotate", "runs");

        Assert.Contains("A relay is running on the folder 'runs'", relay.ErrorText);
        Assert.Contains("Stop it, run this command again", rotation.ErrorText);
        Assert.Equal((2, 2, ""), (relay.ExitCode, rotation.ExitCode, rotation.OutputText));
    }

    [Theory]
    [InlineData("", 3, null)]
    [InlineData(" --workers 8", 8, null)]
    [InlineData(" relay.example.com", 3, "relay.example.com:23700")]
    public async Task A_rotated_token_has_the_runs_and_the_old_one_is_refused(string options, int workers, string? address)
    {
        string old = NewToken(workers: 3);
        KeepRun(old);

        string text = (await DpwaAsync($"token --rotate runs{options}".Split(' '))).OutputText;

        var rotated = JoinToken.Parse(text);
        Assert.NotEqual(JoinToken.Parse(old).Key, rotated.Key);
        Assert.Equal((workers, address ?? $"127.0.0.1:{Port}"), (rotated.Workers, Assert.Single(rotated.Addresses).Address));
        Assert.Contains("which has replaced this one", (await DpwaAsync("relay", old, "--keep", "runs")).ErrorText);
        Assert.Equal(["lora"], Claim(text));
        Assert.Equal(-1, File.ReadAllBytes(Folder["runs/.relay"]).AsSpan().IndexOf(Convert.FromHexString(rotated.Key)));
    }

    [Fact]
    public async Task A_folder_that_has_only_models_belongs_to_their_cluster()
    {
        KeepRun(NewToken());
        File.Delete(Folder["runs/.relay"]);

        Assert.Contains("has runs of another token", (await DpwaAsync("relay", NewToken(), "--keep", "runs")).ErrorText);
        Assert.Contains("Pass both", (await DpwaAsync("token", "--rotate", "runs")).ErrorText);
        Assert.Equal(["lora"], Claim((await DpwaAsync("token", "--rotate", "runs", "--workers", "2", "relay")).OutputText));
    }

    [Fact]
    public async Task The_subfolder_of_a_run_is_not_taken_for_the_folder_of_a_relay()
    {
        KeepRun(NewToken());

        Command rotation = await DpwaAsync("token", "--rotate", "runs/lora/", "--workers", "2", "relay");

        Assert.Equal((2, ""), (rotation.ExitCode, rotation.OutputText));
        Assert.Contains("is the subfolder of a run", rotation.ErrorText);
    }

    [Fact]
    [Slow]
    public async Task A_run_whose_files_are_all_damaged_does_not_begin_again()
    {
        string token = NewToken();
        KeepRun(token);
        await using DpwaProcess relay = await StartRelayAsync(token);

        await using DpwaProcess machine = StartReader(token);

        Assert.Equal(2, await machine.ExitCodeAsync());
        Assert.Contains("files of the run are damaged", machine.ErrorText);
        Assert.Contains("are damaged", (await DpwaAsync("pull", token, "--run", "lora", "model.safetensors")).ErrorText);
        Assert.Equal("unreadable", (string?)(await ListAsync(token))["state"]);
    }

    [Theory]
    [InlineData("missing", "does not exist")]
    [InlineData(".", "No relay has used the folder")]
    public async Task Only_the_folder_of_a_relay_can_be_rotated(string folder, string message)
    {
        Command rotation = await DpwaAsync("token", "--rotate", folder);

        Assert.Equal((2, ""), (rotation.ExitCode, rotation.OutputText));
        Assert.Contains(message, rotation.ErrorText);
        Assert.Empty(Directory.GetFileSystemEntries(Folder.Location));
    }

    [Theory]
    [Slow]
    [InlineData(2)]
    [InlineData(4)]
    public async Task A_run_continues_under_a_new_key_and_size_and_is_listed_pulled_and_deleted(int workers)
    {
        string old = NewToken(workers: 3);
        await using DpwaProcess first = await StartRelayAsync(old);
        Folder.Write("limit", "0.4");
        await using DpwaProcess rented = StartReader(old, "--names", "w3");
        await first.Output.FirstAsync(line => line.Contains("lora: w3 connected from 127.0.0.1:"));
        await first.Output.FirstAsync(line => line.Contains("Saved the model at 4") || line.Contains("Saved the model at 39"));
        Assert.Equal("training", (string?)(await ListAsync(old))["state"]);
        await first.SignalAsync("TERM");
        Assert.Equal(0, await first.ExitCodeAsync());

        string token = (await DpwaAsync("token", "--rotate", "runs", "--workers", $"{workers}")).OutputText;
        await using DpwaProcess second = await StartRelayAsync(token);

        await rented.Output.FirstAsync(line => line.Contains("If the key was rotated"));
        Assert.Contains("its key has been rotated", (await DpwaAsync("runs", old)).ErrorText);
        JsonNode paused = await ListAsync(token);
        Assert.Equal("paused", (string?)paused["state"]);
        Assert.Equal(0.4, (double)paused["progress"]!, tolerance: 0.02);
        await rented.SignalAsync("INT");
        await rented.ExitCodeAsync();

        Folder.Write("limit", "2");
        await using DpwaProcess restarted = StartReader(token);
        Assert.Equal(0, await restarted.ExitCodeAsync());
        int stepsAfter = restarted.Output.All.Count(line => line.Contains("| read "));
        Assert.InRange(stepsAfter + (long)paused["updates"]!, Steps, Steps + 5);
        Assert.Equal(Samples, SamplesOf(rented).Union(SamplesOf(restarted)).Count());
        JsonNode complete = await ListAsync(token);
        Assert.Equal(("complete", 1), ((string?)complete["state"], (double)complete["progress"]!));

        Assert.Contains("Saved the final model", (await DpwaAsync("pull", token, "--run", "lora", "model.safetensors")).OutputText);
        await second.Output.FirstAsync(line => line.Contains("'dpwa pull' at 127.0.0.1:"));
        Directory.Delete(Folder["runs/lora"], recursive: true);
        Assert.Contains("has no runs", (await DpwaAsync("runs", token)).OutputText);
        Assert.Contains("has no run of this name", (await DpwaAsync("pull", token, "--run", "lora", "model.safetensors")).ErrorText);
        await second.Output.FirstAsync(line => line.Contains("Refused the client at 127.0.0.1:"));

        await using DpwaProcess again = StartReader(token, "--verbose");
        await again.Output.FirstAsync(line => line.Contains("| read "));
        Assert.Contains("This starts the run 'lora'", again.OutputText);
        Assert.Contains("This machine runs w1", again.OutputText);
    }

    private static IEnumerable<string> SamplesOf(DpwaProcess machine) =>
        machine.Output.All.Where(line => line.Contains("| read ")).SelectMany(line => line.Split("| read ")[1].Split(' '));

    /// <summary>Starts a machine whose program trains up to the progress in the file <c>limit</c>.</summary>
    private DpwaProcess StartReader(string token, params string[] options) => StartOn(
        "rented",
        [
            "run", "--join", token, "--run", "lora", "--grace", "1", .. options,
            "--", "dotnet", DpwaProcess.Worker, "read", $"{Samples}", $"{Samples / Steps}", "1",
        ]);

    private async Task<DpwaProcess> StartRelayAsync(string token)
    {
        DpwaProcess relay = StartOn("relay", "relay", token, "--keep", "runs", "--save-every", "1");
        await relay.Output.FirstAsync(line => line.Contains("listens"));
        return relay;
    }

    private async Task<JsonNode> ListAsync(string token)
    {
        Command runs = await DpwaAsync("runs", token, "--json");
        Assert.True(runs.ExitCode == 0, runs.ErrorText);
        return Assert.Single(JsonNode.Parse(runs.OutputText)!.AsArray())!;
    }

    /// <summary>Does what a relay does at its start, and returns the runs that it finds.</summary>
    private string[] Claim(string token)
    {
        using var folder = KeepFolder.Lock(Folder["runs"], remedy: "");
        return [.. folder.Claim(JoinToken.Parse(token)).Runs];
    }

    private void KeepRun(string token)
    {
        Claim(token);
        Directory.CreateDirectory(Folder["runs/lora"]);
        Folder.Write($"runs/lora/{JoinToken.Parse(token).Cluster}.safetensors", "");
    }
}
