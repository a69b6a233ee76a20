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
        Assert.Equal(["checkpoint"], Files);
        Assert.Equal("trained", File.ReadAllText(Folder["checkpoint"]));
    }

    [Fact]
    public async Task A_training_that_is_too_short_is_ended_before_its_save_and_before_the_next_program()
    {
        Command dpwa = await DpwaAsync("run", "--estimate", "--", "sh", "-c", $"dotnet '{DpwaProcess.Worker}' hoard 2; touch next");

        Assert.Equal(1, dpwa.ExitCode);
        Assert.Contains("ended its training after 2 steps", dpwa.ErrorText);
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
        Assert.StartsWith("last words", dpwa.ErrorText);
        Assert.Contains(reason, dpwa.ErrorText);
    }

    [Theory]
    [InlineData("--join")]
    [InlineData("--detach")]
    [InlineData("--invite", "--workers", "2")]
    [InlineData("--workers", "1")]
    public async Task Options_that_do_not_fit_a_trial_are_refused(params string[] options)
    {
        Command dpwa = await DpwaAsync(["run", "--estimate", .. options, "--", "touch", "started"]);

        Assert.Equal(2, dpwa.ExitCode);
        Assert.Contains(options[0], dpwa.ErrorText);
        Assert.Empty(Files);
    }
}
