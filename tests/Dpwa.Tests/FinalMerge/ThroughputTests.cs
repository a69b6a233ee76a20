using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Tests.Runs;
using Dpwa.Training;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tests.FinalMerge;

/// <summary>The summary says what the other workers have added to the fastest one, or why they have not.</summary>
public sealed class ThroughputTests
{
    private static readonly TimeSpan Startup = TimeSpan.FromSeconds(46);

    /// <summary>A worker with 1,000 steps of 8 samples in 100 s.</summary>
    private static readonly WorkerEntry First = SteadyWorker("w1", rank: 0);
    private static readonly WorkerEntry Second = SteadyWorker("w2", rank: 1);

    public static TheoryData<string, int> Runs => new MatrixTheoryData<string, int>(["equal", "straggler", "offline"], [0, 1, 2]);

    [Theory]
    [MemberData(nameof(Runs))]
    public void The_ratio_agrees_with_the_same_program_alone(string kind, int seed)
    {
        RunScenario scenario = RunScenario.All[kind] with { WorldSize = 4, Steps = 500 };

        (double secondsAlone, _) = Train(new RunScenario { WorldSize = 1, Steps = 4 * scenario.Steps }, seed);
        (double seconds, RunSummary summary) = Train(scenario, seed);

        Assert.InRange(summary.ThroughputRatio!.Value / (secondsAlone / seconds), 0.95, 1.05);
        Assert.InRange(summary.ThroughputRatio.Value, 2, kind == "equal" ? 4 : 3.9);
    }

    [Fact]
    public void A_healthy_run_ends_with_four_lines()
    {
        string[] expected =
        [
            "Done: 1 min 40 s of training after 46 s of start-up",
            "2.0 × the samples per second of the fastest worker",
            "w1 50 %, w2 50 %; all samples read; training loss 1.829",
            "Saved by w1: /out",
        ];
        Assert.Equal(expected, LastLines.Of(Summary(First, Second)).Select(line => line.Text));
    }

    [Theory]
    [InlineData(true, LogLevel.Information, "The run was stopped at 50 % of the planned training.")]
    [InlineData(false, LogLevel.Warning, "The run ended at 50 % of the planned training, because")]
    public void An_unfinished_run_is_a_warning_unless_it_was_told_to_stop(bool isLeaving, LogLevel level, string headline)
    {
        RunSummary run = Summary(First, Second) with { Outcome = RunOutcome.Incomplete, PlannedSamples = 32_000, IsLeaving = isLeaving };

        MessageLine first = LastLines.Of(run).First();

        Assert.Equal(level, first.Level);
        Assert.StartsWith(headline, first.Text);
    }

    [Theory]
    [InlineData(100, "1.1", "w2 was 10.0 times slower")]
    [InlineData(2, "1.0", "w2 was 500.0 times slower")]
    public void A_slow_worker_is_named(int steps, string ratio, string cause)
    {
        WorkerEntry slow = Second with { Steps = steps, Samples = 8 * steps, Time = new(Seconds(100), Steps: steps) };
        AssertCause(ratio, cause, Summary(First, slow));
    }

    [Fact]
    public void A_small_site_that_repeats_its_data_is_no_outage() => AssertCause(
        "1.1",
        "w2 repeated its data until the others had read theirs",
        Summary(First with { OwnSamples = 8000 }, Second with { OwnSamples = 800 }, read: 8800));

    [Fact]
    public void A_lost_worker_is_no_faster_for_the_steps_after_its_last_heartbeat()
    {
        WorkerEntry lost = Second with { Steps = 100, Samples = 800, Time = new(Seconds(5), Steps: 50), Status = MemberStatus.Exited };
        AssertCause("1.1", "w2 was absent", Summary(First, lost));
    }

    [Fact]
    public void The_time_in_exchanges_is_blamed_on_the_link_and_does_not_flatter_the_ratio()
    {
        var time = new TimeSpent(Seconds(100), Exchanges: Seconds(60), Steps: 1000);
        AssertCause("0.8", "w1 spent 60 % of the time in exch", Summary(First with { Time = time }, Second with { Time = time }));
    }

    [Fact]
    public void Each_sample_counts_once() => AssertCause("1.1", "45 % of the samples were repeats", Summary(First, Second, read: 8800));

    [Fact]
    public void The_final_merge_counts() => AssertCause("1.0", "the final merge took 1 min 40 s", Summary(First, Second, merge: 100));

    [Fact]
    public void A_late_worker_is_named()
    {
        WorkerEntry late = Second with { Steps = 100, Samples = 800, Time = new(Seconds(10), Steps: 100) };
        AssertCause("1.1", "w2 was absent for 90 %", Summary(First, late with { FirstStepAge = Startup + Seconds(90) }));
    }

    [Fact]
    public void Evaluations_that_every_worker_makes_are_no_gain()
    {
        var time = new TimeSpent(Seconds(100), Pauses: Seconds(90), Steps: 1000);
        AssertCause("1.1", "w1 paused for 90 %", Summary(First with { Time = time }, Second with { Time = time }));
    }

    [Theory]
    [InlineData(7, 7, 1, 90, "w1 and w2 shared a GPU, so the gain over one worker is unknown")]
    [InlineData(7, 8, 1, 90, "2.0 × the samples per second of the fastest worker")]
    [InlineData(0, 0, 1, 45, "w1 and w2 shared their cores, so the gain over one worker is unknown")]
    [InlineData(0, 0, 1, 10, "2.0 × the samples per second of the fastest worker")]
    [InlineData(0, 0, 2, 90, "2.0 × the samples per second of the fastest worker (it had 4 of 8 cores)")]
    public void Workers_that_compete_for_a_processor_get_no_ratio(uint firstGpu, uint secondGpu, uint secondCpus, int load, string line)
    {
        WorkerEntry first = First with { Processors = new Processors(Machine: 1, firstGpu, Cpus: 1, CpuCount: 4, load) };
        WorkerEntry second = Second with { Processors = new Processors(Machine: 1, secondGpu, secondCpus, CpuCount: 4, load) };

        RunSummary summary = Summary(first, second);

        Assert.Equal(line, LastLines.Gain(summary));
        Assert.Equal(line.Contains('×'), summary.ThroughputRatio is not null);
        Assert.NotNull(Summary(first, second with { Processors = second.Processors with { Machine = 2 } }).ThroughputRatio);
    }

    [Fact]
    public void The_timer_sets_exchanges_and_long_pauses_apart()
    {
        var timer = new LoopTimer(began: TimeSpan.Zero);
        TimeSpan now = TimeSpan.Zero;
        TimeSpent spent = default;
        foreach (double seconds in new[] { 30, 1.5, 1.5, 21.5, 1.5 })
        {
            now += Seconds(seconds);
            timer.AddExchange(Seconds(0.5));
            spent += timer.EndStep(now);
        }

        Assert.Equal(new TimeSpent(Seconds(56), Exchanges: Seconds(2.5), Pauses: Seconds(29.5 + 20), Steps: 4), spent);
    }

    [Fact]
    public void The_waits_for_a_loader_that_delivers_in_bursts_are_no_pauses()
    {
        var timer = new LoopTimer(began: TimeSpan.Zero);
        TimeSpent spent = default;
        for (int step = 1; step <= 400; step++)
            spent += timer.EndStep(spent.Total + Seconds(step % 8 == 0 ? 1.46 : 0.02));

        Assert.InRange(spent.Pauses / spent.Total, 0, 0.02);
    }

    private static WorkerEntry SteadyWorker(string name, int rank) => new(name, rank)
    {
        Host = "pc",
        Steps = 1000,
        Samples = 8000,
        Time = new TimeSpent(Seconds(100), Steps: 1000),
        FirstStepAge = Startup,
    };

    private static TimeSpan Seconds(double seconds) => TimeSpan.FromSeconds(seconds);

    /// <summary>Returns the time from the first step to the saved file, as an observer sees it.</summary>
    private static (double Seconds, RunSummary Summary) Train(RunScenario scenario, int seed)
    {
        using var run = new SimulatedRun(scenario, seed);
        run.Run();
        TimeSpan firstStep = run.Workers.Min(worker => worker.StepTimes[0]);
        return ((run.SaveInFile.At - firstStep).TotalSeconds, run.SaveInFile.Summary);
    }

    private static void AssertCause(string ratio, string cause, RunSummary summary) =>
        Assert.StartsWith($"Only {ratio} × the samples per second of the fastest worker, mainly because {cause}", LastLines.Gain(summary));

    private static RunSummary Summary(WorkerEntry first, WorkerEntry second, long? read = null, double merge = 0)
    {
        WorkerEntry[] workers = [first, second];
        long samples = read ?? first.Samples + second.Samples;
        bool hasOwnData = first.OwnSamples > 0;
        TimeSpan training = Seconds(100 + merge);
        return new RunSummary
        {
            PlannedSamples = samples,
            SamplesRead = samples,
            Duration = Startup + training,
            StartupTime = Startup,
            MergeTime = Seconds(merge),
            Loss = 1.829,
            HasOwnData = hasOwnData,
            SavedBy = "w1",
            SavedTo = "/out",
            Workers = [.. workers.Select(worker => new WorkerShare(worker.Name, worker.Steps, worker.Samples, Contribution.Merged))],
            Throughput = Throughput.Of(workers, samples, hasOwnData, Startup, training, Seconds(merge)),
            Sharing = ProcessorSharing.Among(workers),
        };
    }
}
