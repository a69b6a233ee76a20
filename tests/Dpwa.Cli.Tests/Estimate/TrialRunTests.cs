using System.Text.Json.Nodes;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Estimate;

public sealed class TrialRunTests : CommandTest
{
    private IEnumerable<string?> Files => Directory.GetFileSystemEntries(Folder.Location).Select(Path.GetFileName).Order();

    [Fact]
    public async Task A_trial_finds_the_plan_of_several_machines_and_saves_nothing()
    {
        Folder.Write("checkpoint", "trained");
        Dictionary<string, string> token = new() { ["DPWA_TOKEN"] = "of a real run" };

        Command dpwa = await Command.RunAsync(
            Folder.Location, token, "run", "--estimate", "--workers", "5", "--json", "--", "dotnet", DpwaProcess.Worker, "hoard", "1000");

        Assert.True(dpwa.ExitCode == 0, dpwa.ErrorText);
        JsonNode estimate = JsonNode.Parse(dpwa.OutputText)!;
        Assert.Equal("sparse", (string?)estimate["method"]);
        Assert.Equal((5, 1000, 200), ((int)estimate["workers"]!, (int)estimate["trainedWeights"]!, (int)estimate["stepsPerWorker"]!));
        Assert.Equal(["throughRelay", "directWithRelay"], RoutesOf(estimate));
        Assert.Equal(["checkpoint"], Files);
        Assert.Equal("trained", File.ReadAllText(Folder["checkpoint"]));
    }

    [Fact]
    public async Task The_options_of_the_real_run_choose_the_workers_and_how_they_connect()
    {
        string token = (await DpwaAsync("token", "--workers", "3", "127.0.0.1:1")).OutputText.Trim();
        Folder.Write("two.yaml", "workers: [{name: a, host: 127.0.0.1, port: 1}, {name: b, host: 127.0.0.1, port: 2}]");

        JsonNode joined = await EstimateAsync("--join", token);
        JsonNode invited = await EstimateAsync("--invite", "--workers", "6");
        JsonNode listed = await EstimateAsync("--config", "two.yaml");

        Assert.Equal((3, 6, 2), ((int)joined["workers"]!, (int)invited["workers"]!, (int)listed["workers"]!));
        Assert.Equal(["throughRelay", "directWithRelay"], RoutesOf(joined));
        Assert.Equal(["throughFirstMachine", "direct"], RoutesOf(invited));
        Assert.Equal(["direct"], RoutesOf(listed));
    }

    [Fact]
    public async Task A_price_without_an_estimate_starts_nothing()
    {
        Command dpwa = await DpwaAsync("run", "--price", "1", "--", "touch", "started");

        Assert.Contains("--price requires --estimate", dpwa.ErrorText);
        Assert.Empty(Files);
    }

    [Fact]
    public async Task A_training_that_is_too_short_is_ended_before_its_save_and_before_the_next_program()
    {
        Command dpwa = await DpwaAsync("run", "--estimate", "--", "sh", "-c", $"dotnet '{DpwaProcess.Worker}' hoard 2; touch next");

        Assert.Equal(1, dpwa.ExitCode);
        Assert.Contains("ended its training after 2 optimizer steps", dpwa.ErrorText);
        Assert.Empty(Files);
    }

    [Fact]
    public async Task An_interrupted_trial_does_not_pass_the_signal_on()
    {
        await using DpwaProcess dpwa = StartDpwa("run", "--estimate", "--", "dotnet", DpwaProcess.Worker, "hoard", "1000", "waits");
        await ProcessTree.WaitAsync(() => File.Exists(Folder["waits"]), TimeSpan.MaxValue, TestContext.Current.CancellationToken);

        await dpwa.SignalAsync("TERM");

        Assert.Equal(1, await dpwa.ExitCodeAsync());
        Assert.Contains("interrupted", dpwa.ErrorText);
        Assert.Equal(["waits"], Files);
    }

    [Theory]
    [InlineData(0, "never joined")]
    [InlineData(3, "failed with exit code 3")]
    public async Task A_program_without_steps_gets_its_output_and_the_reason(int exitCode, string reason)
    {
        Command dpwa = await DpwaAsync("run", "--estimate", "--", "sh", "-c", $"echo last words; exit {exitCode}");

        Assert.Equal((1, ""), (dpwa.ExitCode, dpwa.OutputText));
        Assert.Matches("^Measuring .*\nlast words", dpwa.ErrorText);
        Assert.Contains(reason, dpwa.ErrorText);
    }

    [Theory]
    [InlineData("--detach")]
    [InlineData("--names", "w1")]
    [InlineData("--run", "first")]
    [InlineData("--price", "-1")]
    [InlineData("--price", "0,40")]
    [InlineData("--lr-factor", "1,5")]
    [InlineData("--workers", "1")]
    public async Task Options_that_do_not_fit_a_trial_are_refused(params string[] options)
    {
        Command dpwa = await DpwaAsync(["run", "--estimate", .. options, "--", "touch", "started"]);

        Assert.Equal(2, dpwa.ExitCode);
        Assert.Contains(options[0], dpwa.ErrorText);
        Assert.Empty(Files);
    }

    private static IEnumerable<string?> RoutesOf(JsonNode estimate) => estimate["routes"]!.AsArray().Select(one => (string?)one!["route"]);

    private async Task<JsonNode> EstimateAsync(params string[] options)
    {
        Command dpwa = await DpwaAsync(["run", "--estimate", "--json", .. options, "--", "dotnet", DpwaProcess.Worker, "hoard", "1000"]);
        Assert.True(dpwa.ExitCode == 0, dpwa.ErrorText);
        return JsonNode.Parse(dpwa.OutputText)!;
    }
}
