using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Run.Progress;

/// <summary>The factor of Adam's learning rate, as a training loop reads it.</summary>
public sealed class AdamFactorTests : IDisposable
{
    private const int Steps = 400;

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(1, 1)]
    [InlineData(4, 4)]
    [InlineData(9, 8)]
    public void The_factor_is_1_in_the_first_tenth_of_a_run_and_then_rises_to_the_square_root_of_up_to_eight(int workers, int counted)
    {
        using var training = new Scenario(workers);
        List<Reading>[] readings = [.. training.Workers.Select(worker => Start(training, worker))];
        RunUntil(training, 0.5);

        double full = Math.Sqrt(counted);
        Assert.All(readings, factors =>
        {
            AssertFactor(1, factors, from: 0, to: 0.1, tolerance: 0);
            AssertFactor((1 + full) / 2, factors, from: 0.195, to: 0.205, tolerance: 0.1);
            AssertFactor(full, factors, from: 0.31, to: 0.5);
        });
        Assert.Equal(full, training[0].Dpwa.Status.AdamFactor, 0.01);
    }

    [Fact]
    public void Workers_that_are_absent_or_take_no_steps_do_not_count()
    {
        // Absent workers are assumed to be alive for 2.4 timeouts, which is longer than this test runs.
        using var training = new Scenario(8) { Options = new() { Timeout = Steps * Scenario.StepTime } };
        training.Connect(training[2]);
        List<Reading> factors = Start(training, training[0]);
        Start(training, training[1]);
        RunUntil(training, 0.5);

        AssertFactor(Math.Sqrt(2), factors, from: 0.31, to: 0.5);
    }

    [Fact]
    public void The_factor_falls_smoothly_when_workers_die()
    {
        using var training = new Scenario(4);
        List<Reading>[] readings = [.. training.Workers.Select(worker => Start(training, worker))];
        RunUntil(training, 0.4);
        training.Cluster.Kill(2);
        training.Cluster.Kill(3);
        RunUntil(training, 0.9);

        List<Reading> factors = readings[0];
        AssertFactor(2, factors, from: 0.31, to: 0.4);
        AssertFactor(Math.Sqrt(2), factors, from: 0.8, to: 0.9);
        Assert.All(factors.Zip(factors.Skip(1)), pair => Assert.InRange(pair.Second.Factor / pair.First.Factor, 0.98, 1.03));
    }

    [Fact]
    public void A_worker_that_has_finished_does_not_count()
    {
        using var training = new Scenario(2);
        List<Reading> factors = Start(training, training[0]);
        training.StartLoop(training[1], dpwa => dpwa.Steps(Steps).Take(Steps * 4 / 10));
        training.RunLoops();

        AssertFactor(Math.Sqrt(2), factors, from: 0.31, to: 0.39);
        AssertFactor(1, factors, from: 0.8, to: 1);
    }

    [Fact]
    public void A_late_worker_continues_the_ramp()
    {
        using var training = new Scenario(4);
        Array.ForEach(training.Workers[..3], worker => Start(training, worker));
        List<Reading> factors = Start(training, training[3], after: Steps / 2);
        training.RunLoops();

        // It has to hear from its peers first. A ramp of its own would stay at 1 for 40 steps.
        Assert.InRange(factors[20].Factor, Math.Sqrt(2), 2);
        AssertFactor(2, factors, from: 0.7, to: 0.9);
    }

    [Fact]
    public void A_resumed_run_continues_the_ramp_with_the_workers_that_return()
    {
        string checkpoint = Path.Combine(_folder.Location, "checkpoint");
        using (var first = new Scenario(4))
        {
            Array.ForEach(first.Workers, worker => Start(first, worker));
            RunUntil(first, 0.4);
            DpwaCheckpoint.Save(checkpoint, first[0].Dpwa);
            Array.ForEach(first.Workers, worker => first.Cluster.Kill(worker.Index));
        }

        using var training = new Scenario(4);
        foreach (ScenarioWorker worker in training.Workers[..2])
        {
            training.Connect(worker);
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
        }

        List<Reading> factors = Start(training, training[0]);
        Start(training, training[1]);
        RunUntil(training, 0.6);

        // A new ramp would stay at 1 until the progress is 0.5.
        AssertFactor(Math.Sqrt(2), factors, from: 0.49, to: 0.6, tolerance: 0.02);
        Assert.InRange(factors.Max(reading => reading.Factor), 1, Math.Sqrt(2));
    }

    [Fact]
    public void Without_a_plan_the_factor_rises_from_step_1000_to_step_3000()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => worker.Rate = 0);
        foreach (double expected in (double[])[1, (1 + Math.Sqrt(2)) / 2, Math.Sqrt(2), Math.Sqrt(2)])
        {
            training.Train(1000);
            Assert.Equal(expected, training[0].Dpwa.AdamFactor, 0.001);
        }
    }

    private static List<Reading> Start(Scenario training, ScenarioWorker worker, double after = 0)
    {
        List<Reading> factors = [];
        training.StartLoop(worker, dpwa => dpwa.Steps(Steps), Read, after);
        return factors;

        void Read(long _) => factors.Add(new(worker.Dpwa.Progress!.Value, worker.Dpwa.AdamFactor));
    }

    private static void RunUntil(Scenario training, double progress)
    {
        while (!(training[0].Dpwa.Progress >= progress))
            training.Cluster.RunNext();
    }

    private static void AssertFactor(double expected, List<Reading> factors, double from, double to, double tolerance = 0.01)
    {
        Reading[] within = [.. factors.Where(reading => reading.Progress >= from && reading.Progress <= to)];
        Assert.NotEmpty(within);
        Assert.All(within, reading => Assert.Equal(expected, reading.Factor, tolerance));
    }

    private sealed record Reading(double Progress, double Factor);
}
