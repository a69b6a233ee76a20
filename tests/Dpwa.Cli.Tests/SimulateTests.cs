using System.Text.Json;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests;

public sealed class SimulateTests : CommandTest
{
    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Two_processes_with_one_seed_run_alike_and_with_another_seed_not()
    {
        string[] some =
        [
            "--workers", "64", "--rounds", "10", "--failure-rate", "0.05", "--latency", "lognormal:1:0.5",
            "--bandwidth", "lognormal:1Mbit:0.5", "--seed",
        ];
        await using DpwaProcess process = await DpwaProcess.RunAsync(Folder.Location, ["simulate", .. some, "7", "--json"]);
        string? other = JsonDocument.Parse(process.OutputText).RootElement.GetProperty("trace_hash").GetString();

        Assert.Matches("^[0-9a-f]{16}$", other);
        Assert.Equal(other, (await RunAsync([.. some, "7"]))[0].GetProperty("trace_hash").GetString());
        Assert.NotEqual(other, (await RunAsync([.. some, "8"]))[0].GetProperty("trace_hash").GetString());
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task The_answer_has_the_start_and_every_round_and_workers_agree_as_theory_says()
    {
        string[] consensus = ["--problem", "consensus", "--workers", "512", "--rounds", "16", "--repeat", "2", "--method", "dpwa"];
        JsonElement answer = (await RunAsync(consensus))[0];

        Assert.Equal(
            ("dpwa", "random", 512),
            (answer.GetProperty("method").GetString(), answer.GetProperty("topology").GetString(),
                answer.GetProperty("workers").GetInt32()));
        Assert.True(answer.GetProperty("seconds").GetDouble() > 0 && answer.GetProperty("peak_rss_mb").GetDouble() > 1);
        Assert.Equal(Enumerable.Range(0, 17).Select(round => (double)round), Course(answer, "round"));
        Assert.Equal(Enumerable.Range(0, 17).Select(round => 64.0 * round), Course(answer, "bytes_per_worker"));
        Assert.All(Course(answer, "loss"), loss => Assert.True(loss >= 0));

        // 512 normally distributed values: the variance is 1 at the start, and less than 1e-4 after about 14 rounds.
        double[] variances = [.. Course(answer, "consensus_distance").Select(distance => distance / 512)];
        Assert.InRange(variances[0], 0.8, 1.2);
        Assert.InRange(Array.FindIndex(variances, variance => variance < 1e-4), 13, 15);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Methods_are_compared_as_json_table_csv_and_plot()
    {
        string[] compared = ["--problem", "quadratic", "--workers", "8", "--stragglers", "1x10", "--method", "dpwa,all-reduce"];
        JsonElement[] runs = await RunAsync([.. compared, "--plot", "a.png"]);
        Command table = await DpwaAsync(["simulate", .. compared, "--plot", "a.svg"]);
        Command csv = await DpwaAsync(["simulate", .. compared, "--rounds", "3", "--csv"]);

        Assert.Equal(["dpwa", "all-reduce"], runs.Select(run => run.GetProperty("method").GetString()));
        Assert.Equal([7.1, 0.8], runs.Select(run => Math.Round(run.GetProperty("steps_per_second").GetDouble(), 2)));
        Assert.Matches(@"\| dpwa +\| +random \| +7\.10 \|", table.OutputText);
        Assert.Matches(@"\| all-reduce +\| +all \| +0\.800 \|", table.OutputText);
        Assert.Equal("method,topology,round,time_s,consensus_distance,bytes_per_worker,loss,worker_loss", csv.Output.All[0]);
        Assert.Equal(9, csv.Output.All.Count);
        Assert.StartsWith("all-reduce,all,3,", csv.Output.All[^1], StringComparison.Ordinal);
        Assert.Equal([0x89, (byte)'P', (byte)'N', (byte)'G'], File.ReadAllBytes(Folder["a.png"])[..4]);
        string svg = File.ReadAllText(Folder["a.svg"]);
        Assert.All(["dpwa, random", "all-reduce", "loss of the averaged model", "simulated time (s)", "</svg>"], part =>
            Assert.Contains(part, svg));
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Every_method_learns_and_keeps_the_workers_closer_than_they_are_without_a_network()
    {
        string[] problem = ["--workers", "4", "--rounds", "200"];
        JsonElement[] runs = await RunAsync([.. problem, "--method", string.Join(',', GossipMethods.Names)]);
        double apart = Course((await RunAsync([.. problem, "--failure-rate", "1"]))[0], "consensus_distance")[^1];

        Assert.Equal(GossipMethods.Names, runs.Select(run => run.GetProperty("method").GetString()!));
        Assert.All(runs, run =>
        {
            Assert.InRange(Course(run, "loss")[^1], 0, Course(run, "loss")[0] / 2);
            Assert.InRange(Course(run, "consensus_distance")[^1], 0, apart / 2);
            Assert.NotEqual(0, Course(run, "bytes_per_worker")[^1]);
        });
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task The_consensus_problem_stays_with_ad_psgd_on_a_slow_link()
    {
        JsonElement run = (await RunAsync("--problem", "consensus", "--workers", "4", "--dim", "10000", "--bandwidth", "80kbit"))[0];

        Assert.Equal("ad-psgd", run.GetProperty("method").GetString());
        Assert.InRange(Course(run, "consensus_distance")[^1], 0, Course(run, "consensus_distance")[0] / 2);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Logistic_regression_learns_from_a_file()
    {
        IEnumerable<string> lines = Enumerable.Range(0, 60).Select(i => $"{i % 3 * 5 + i % 2},{10 - i % 3 * 5},{i % 3}");
        Folder.Write("data.csv", $"a,b,target\n{string.Join('\n', lines)}\n");

        double[] losses = Course((await RunAsync("--data", "data.csv", "--workers", "4", "--rounds", "80", "--non-iid"))[0], "loss");

        Assert.Equal(Math.Log(3), losses[0], 1e-6);
        Assert.True(losses[^1] < losses[0] / 1.5, $"{losses[^1]}");
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task Two_partitions_separate_three_workers()
    {
        string[] one = ["--workers", "3", "--rounds", "5", "--partition", "1-1@0-100"];

        Assert.True(Course((await RunAsync(one))[0], "bytes_per_worker")[^1] > 0);
        Assert.Equal(0, Course((await RunAsync([.. one, "--partition", "2-2@0-100"]))[0], "bytes_per_worker")[^1]);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_training_that_diverges_is_null_in_json_and_ends_with_1_if_its_loss_is_needed()
    {
        string[] diverging = ["--problem", "quadratic", "--lr", "1e6", "--method", "dpwa"];
        JsonElement last = (await RunAsync(diverging))[0].GetProperty("rounds").EnumerateArray().Last();
        Command needed = await DpwaAsync(["simulate", .. diverging, "--set", "interpolation=loss"]);

        Assert.Equal(JsonValueKind.Null, last.GetProperty("loss").ValueKind);
        Assert.Equal(1, needed.ExitCode);
        Assert.Contains("smaller learning rate", needed.ErrorText);
    }

    [Fact(Timeout = TestLimits.Milliseconds)]
    public async Task A_plot_that_cannot_be_written_ends_with_1()
    {
        Directory.CreateDirectory(Folder["a.png"]);
        Command dpwa = await DpwaAsync("simulate", "--workers", "2", "--rounds", "1", "--plot", "a.png");

        Assert.Equal(1, dpwa.ExitCode);
        Assert.Contains("Cannot write", dpwa.ErrorText);
    }

    private static double[] Course(JsonElement run, string figure) =>
        [.. run.GetProperty("rounds").EnumerateArray().Select(round => round.GetProperty(figure).GetDouble())];

    private async Task<JsonElement[]> RunAsync(params string[] arguments)
    {
        Command dpwa = await DpwaAsync(["simulate", .. arguments, "--json"]);
        Assert.True(dpwa.ExitCode == 0, $"{dpwa.ExitCode}: {dpwa.ErrorText}");
        JsonElement answer = JsonDocument.Parse(dpwa.OutputText).RootElement;
        return answer.TryGetProperty("runs", out JsonElement runs) ? [.. runs.EnumerateArray()] : [answer];
    }
}
