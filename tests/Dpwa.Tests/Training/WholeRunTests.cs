using Dpwa.Monitoring;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Training;

/// <summary>Tests a program's view of the whole run: its totals, its main process, and the schedules that go with a copy.</summary>
public sealed class WholeRunTests
{
    public static TheoryData<string> Methods => ["ad-psgd", "sparse"];

    [Theory]
    [MemberData(nameof(Methods))]
    public void A_straggler_sees_the_samples_and_tokens_of_all_within_a_few_steps(string method)
    {
        using var training = new Scenario(3) { Options = With(method) };
        training[0].Slowdown = 5;
        long steps = 0, largestLag = 0;
        foreach (ScenarioWorker worker in training.Workers)
        {
            training.StartLoop(worker, dpwa => dpwa.Batches(4000, 10, epochs: 1), _ =>
            {
                largestLag = Math.Max(largestLag, worker.Index == 0 ? steps - worker.Dpwa.Metrics.LossSteps : 0);
                worker.Dpwa.Worker.Batches.Count(drawnBatches: 0, tokens: 7);
                steps++;
            });
        }

        training.RunLoops();

        // The peers take ten steps during one of the straggler's.
        Assert.InRange(largestLag, 0, 20);
        var all = new RunMetrics { Step = 134, Epoch = 1, Samples = 10 * steps, Tokens = 7 * steps, LossSteps = steps, LossSum = steps };
        Assert.All(training.Workers, worker => Assert.Equal(all, worker.Dpwa.Metrics));
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(20, 0)]
    [InlineData(300, 1)]
    [InlineData(300, 0, false)]
    public void The_main_worker_is_the_lowest_rank_whose_steps_advance(double slowdown, int main, bool detectsStalls = true)
    {
        using var training = new Scenario(3) { Options = new() { Policies = new() { StallDetection = detectsStalls } } };
        training[0].Slowdown = slowdown;
        HashSet<int> mains = [];
        foreach (ScenarioWorker worker in training.Workers)
        {
            training.StartLoop(worker, dpwa => dpwa.Steps(1000), step =>
            {
                if (step is > 150 and < 950 && worker.Dpwa.IsMain)
                    mains.Add(worker.Index);
            });
        }

        training.RunLoops();

        Assert.Equal([main], mains);
        Assert.Equal(main, training[1].Logs.Of(nameof(LogMessages.StandsInAsMain)).Length);
    }

    [Theory]
    [InlineData(40, false, 0)] // longer than one of its steps, but shorter than the run
    [InlineData(600, true, 0)]
    [InlineData(5, false, 1)]
    [InlineData(5, true, 1)]
    public void With_a_tracker_a_late_or_busy_first_rank_keeps_its_role_for_the_outage_timeout(int timeout, bool isLate, int standIns)
    {
        using var training = new Scenario(3) { Options = new() { OutageTimeout = TimeSpan.FromSeconds(timeout) } };
        training[0].Slowdown = 300;
        HashSet<int> mains = [];
        foreach (ScenarioWorker worker in training.Workers.Skip(isLate ? 1 : 0))
        {
            training.StartLoop(worker, dpwa => dpwa.Steps(1000), _ =>
            {
                worker.Dpwa.Worker.Parts.Sessions.Role.HasTracker = true;
                if (worker.Dpwa.IsMain)
                    mains.Add(worker.Index);
            });
        }

        training.RunLoops();

        Assert.Equal(Enumerable.Range(1, standIns), mains.Except([0]));
        Assert.Equal(!isLate, mains.Contains(0));
        Assert.Equal(standIns > 0, training[1].Logs.Of(nameof(LogMessages.StandsInAsMain)) is not []);
    }

    [Fact]
    public void The_first_rank_is_the_main_worker_again_once_it_steps_in_time()
    {
        using var training = new Scenario(2);
        List<int> mains = [];
        foreach (ScenarioWorker worker in training.Workers)
        {
            training.StartLoop(worker, dpwa => dpwa.Steps(600), _ =>
            {
                worker.Slowdown = worker is { Index: 0, Step: 20 } ? 400 : 1;
                if (worker.Dpwa.IsMain && mains.LastOrDefault(-1) != worker.Index)
                    mains.Add(worker.Index);
            });
        }

        training.RunLoops();

        Assert.Equal([0, 1, 0], mains);
    }

    [Fact]
    public void Workers_that_all_take_long_steps_keep_their_main_worker()
    {
        using var training = new Scenario(2);
        foreach (ScenarioWorker worker in training.Workers)
        {
            worker.Slowdown = 300;
            training.StartLoop(worker, dpwa => dpwa.Steps(20), step => Assert.True(step > 17 || worker.Dpwa.IsMain == (worker.Index == 0)));
        }

        training.RunLoops();
    }

    [Theory]
    [MemberData(nameof(Methods))]
    public void A_worker_that_joins_late_has_the_schedules_of_its_peer_before_its_first_step(string method)
    {
        using var training = new Scenario(2) { Options = With(method) };
        string? copied = null;
        training.StartLoop(training[0], dpwa => Publishing(dpwa, "decayed"));
        training.StartLoop(
            training[1], dpwa => Publishing(dpwa, "initial"),
            _ => copied ??= training[1].Dpwa.Worker.Program.Take(ProgramPart.Schedules) ?? "", after: 500);
        training.RunLoops();

        Assert.Equal("decayed", copied);
    }

    [Theory]
    [MemberData(nameof(Methods))]
    public void A_stale_worker_gets_the_schedules_with_the_model(string method)
    {
        using var training = new Scenario(2)
        {
            Options = With(method),
            Network = Scenario.Partition(1, 1, from: 20, to: 500),
        };
        training.StartLoop(training[0], dpwa => Publishing(dpwa, "decayed"));
        training.StartLoop(training[1], dpwa => Publishing(dpwa, "initial"), _ => training[1].Slowdown = training[1].Step == 20 ? 480 : 1);
        training.RunLoops();

        Assert.Equal("decayed", training[1].Dpwa.Worker.Program.Take(ProgramPart.Schedules));
    }

    private static DpwaOptions With(string method) => DpwaOptions.Parse($"method: {method}\nworkers: [{{name: w1, host: w1, port: 1}}]");

    private static IEnumerable<long> Publishing(DpwaConnection dpwa, string state)
    {
        dpwa.Worker.Program.Publish(ProgramPart.Schedules, state);
        return dpwa.Steps(500);
    }
}
