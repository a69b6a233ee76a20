using Dpwa.TorchSharp.Tests.Support;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests;

/// <summary>
/// One process without Dpwa is the oracle. The tests count the samples themselves, and hold the summary against that count.
/// </summary>
public sealed class ConformanceTests
{
    public static TheoryData<string, string, string> Runs => new MatrixTheoryData<string, string, string>(
        ["indexed", "stream", "shards"], ["a slow rank 0", "a fast rank 0", "a restart"], ["sparse"]);

    [Theory]
    [MemberData(nameof(Runs))]
    [InlineData("shards", "a fast rank 0", "ad-psgd")]
    public void Two_workers_match_a_single_process(string data, string situation, string method)
    {
        using var run = new JoinedRun(2) { Data = data, Method = method };
        Start(run, situation);

        run.Run();

        (Observations expected, Observations seen) = (run.Alone(), run.Seen);
        var reads = seen.Samples.CountBy(sample => sample).ToDictionary();
        Assert.All(expected.Samples.CountBy(sample => sample), sample => Assert.True(reads[sample.Key] >= sample.Value));

        // With sparse gossip, workers in one shard can keep starting the same chunks; see run.md. At 1.25, the slow one adds nothing.
        double mostReads = (data, method) is ("shards", "sparse") ? 1.2 : 1.1;
        Assert.InRange(seen.Samples.Count, expected.Samples.Count, mostReads * expected.Samples.Count);
        Assert.Equal(RatesByEpoch(expected), RatesByEpoch(seen));
        Assert.Equal(expected.Checkpoints, seen.Checkpoints);
        Assert.Equal(expected.Logs.Select(log => log.Step), seen.Logs.Select(log => log.Step));
        Assert.InRange(seen.Logs[^1].Loss, 0, 1e-3);

        Assert.Single(seen.Ends, end => end.Saved is not null);
        Assert.Equal(seen.Ends[0].Weights, seen.Ends[1].Weights);
        RunSummary summary = seen.Ends[0].Summary;
        Assert.Equal((RunOutcome.Completed, expected.Samples.Count, 0L), (summary.Outcome, summary.SamplesRead, summary.SamplesUnread));

        // A killed worker has not reported its last steps.
        int unreported = seen.Samples.Count - (int)(summary.SamplesRead + summary.SamplesReadTwice);
        Assert.InRange(unreported, 0, situation == "a restart" ? 10 * JoinedRun.Batch : 0);

        static IEnumerable<(int, double)> RatesByEpoch(Observations seen) =>
            seen.Steps.Select(step => (step.Epoch, step.Rate)).Distinct().Order();
    }

    [Theory]
    [InlineData("a slow rank 0")]
    [InlineData("a restart")]
    public void A_schedule_whose_length_fits_needs_no_interval_and_follows_the_run(string situation)
    {
        const int steps = JoinedRun.Epochs * JoinedRun.Samples / JoinedRun.Batch;
        using var run = new JoinedRun(2) { Scheduler = optimizer => optim.lr_scheduler.LinearLR(optimizer, 1, 0, steps), Interval = null };
        Start(run, situation);

        run.Run();

        Assert.All(run.Seen.Steps.Concat(run.Alone().Steps), step => Assert.Equal(1 - step.Progress, step.Rate / JoinedRun.Rate, 0.002));
    }

    private static void Start(JoinedRun run, string situation)
    {
        run.Start(0, situation == "a slow rank 0" ? 4 : 1);
        run.Start(1, situation == "a fast rank 0" ? 4 : 1, until: situation == "a restart" ? 100 : null);
        if (situation == "a restart")
            run.Start(1, after: 450);
    }
}
