using System.Globalization;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Training;

namespace Dpwa.Tests.Progress;

/// <summary>The scale of the optimizer, as a training loop reads it.</summary>
public sealed class RecipeScalingTests
{
    /// <summary>The steps of the recipe.</summary>
    private const int Steps = 1600;

    [Theory]
    [InlineData("sparse", OptimizerKind.Adam, 1, 1, 1)]
    [InlineData("sparse", OptimizerKind.Adam, 3, 1, 1.732051)]
    [InlineData("sparse", OptimizerKind.Adam, 4, 4, 1)]
    [InlineData("sparse", OptimizerKind.Adam, 9, 1, 2)]
    [InlineData("sparse", OptimizerKind.Adam, 8, 2, 1.414214)]
    [InlineData("sparse", OptimizerKind.Adam, 9, 8, 1)]
    [InlineData("ad-psgd", OptimizerKind.Adaptive, 3, 1, 3)]
    [InlineData("ad-psgd", OptimizerKind.Adam, 9, 1, 4)]
    [InlineData("ad-psgd", OptimizerKind.Adam, 4, 4, 2)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 4, 1, 2)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 9, 1, 2.828427)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 4, 4, 1)]
    [InlineData("sparse", OptimizerKind.Sgd, 3, 1, 1.732051)]
    [InlineData("sparse", OptimizerKind.Sgd, 9, 1, 2)]
    [InlineData("sparse", OptimizerKind.None, 4, 1, 1)]
    public void The_factor_rises_linearly_to_the_formula_in_a_fifth_of_the_run(
        string method, OptimizerKind kind, int workers, int split, double factor)
    {
        using var run = new Team(workers, new() { Method = method }) { Kind = kind, Split = split };
        run.Start(..).Until(0.3);

        run.AssertRamp(factor, from: 0.02);
        run.AssertFactor(factor, from: 0.2, to: 0.3);
        Assert.Equal(factor, run.Training[0].Dpwa.Status.LrFactor, 1e-6);
        Assert.Empty(run.Training.Logged(nameof(LogMessages.FactorChanged)));
    }

    [Theory]
    [InlineData(double.NaN)]
    [InlineData(100)]
    public void A_missing_or_rising_loss_does_not_change_the_factor(double slope)
    {
        using var run = new Team(4) { Loss = progress => 1 + slope * progress };
        run.Start(..).Until(0.5);

        run.AssertFactor(4, from: 0.2, to: 0.5);
    }

    [Theory]
    [InlineData("ad-psgd", OptimizerKind.Adam, 3, 1.732051)]
    [InlineData("ad-psgd", OptimizerKind.Adam, 9, 2)]
    [InlineData("sparse", OptimizerKind.Adam, 4, 2)]
    [InlineData("sparse", OptimizerKind.Adaptive, 4, 1)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 4, 1)]
    public void Several_optimizers_get_a_lower_factor_and_keep_their_momentum(string method, OptimizerKind kind, int workers, double factor)
    {
        using var run = new Team(workers, new() { Method = method }) { Kind = kind, Mode = ScalingMode.Limited };
        run.Start(..).Until(0.3);

        run.AssertFactor(factor, from: 0.2, to: 0.3);
        Assert.Equal(0.9, run.Readings[^1].Scale.Beta1(0.9));
    }

    [Theory]
    [InlineData("ad-psgd", OptimizerKind.Adam, 0.5)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 0.125)]
    [InlineData("sparse", OptimizerKind.Adam, 0.353553)]
    [InlineData("sparse", OptimizerKind.Sgd, 0.125)]
    public void With_absent_workers_a_factor_below_1_applies_from_the_start_and_is_logged(string method, OptimizerKind kind, double factor)
    {
        using var run = new Team(16, new() { Method = method }) { Kind = kind, Split = 16 };
        run.Start(..2).Until(0.3);

        run.AssertFactor(factor, from: 0.005, to: 0.3);
        Assert.Equal([factor], run.LoggedFactors(nameof(LogMessages.FactorChanged)));
    }

    [Fact]
    public void The_factor_and_the_log_follow_workers_that_come_late_or_die()
    {
        using var run = new Team(4);
        run.Start(..1).Until(0.2);
        run.Start(1..).Until(0.6);
        run.Training.Cluster.Kill(0);
        run.Until(0.9);

        run.AssertFactor(1, from: 0, to: 0.2);
        run.AssertFactor(4, from: 0.25, to: 0.6);
        run.AssertFactor(3, from: 0.8, to: 0.9);
        Assert.Equal([1, 4, 3], run.LoggedFactors(nameof(LogMessages.FactorChanged)));
    }

    [Theory]
    [InlineData("sparse", 4, 1, 2, 4.0)]
    [InlineData("sparse", 8, 4, 1, 2.0)]
    [InlineData("ad-psgd", 6, 1, 4, 6.0)]
    [InlineData("sparse", 4, 4, 1)]
    [InlineData("sparse", 3, 4, 0.866025)]
    public void The_log_gives_the_factor_and_with_fewer_steps_one_for_a_cautious_rate(
        string method, int workers, int split, double factor, params double[] cautious)
    {
        using var run = new Team(workers, new() { Method = method }) { Split = split };
        run.Start(..).Until(0.01);

        Assert.Equal([factor], run.LoggedFactors(nameof(LogMessages.FactorPlan)));
        Assert.Equal(cautious, run.LoggedFactors(nameof(LogMessages.CautiousFactor)));
    }

    [Fact]
    public void A_resumed_run_continues_with_its_factor()
    {
        using var folder = new TemporaryFolder();
        string checkpoint = Path.Combine(folder.Location, "checkpoint");
        using (var first = new Team(4))
        {
            first.Start(..).Until(0.4);
            DpwaCheckpoint.Save(checkpoint, first.Training[2].Dpwa);
        }

        using var run = new Team(4);
        foreach (ScenarioWorker worker in run.Training.Workers)
        {
            run.Training.Connect(worker);
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
        }

        run.Start(..).Until(0.5);

        run.AssertFactor(4, from: 0.42, to: 0.5);
    }

    [Fact]
    public void A_given_factor_has_the_same_ramp_and_no_cap()
    {
        using var run = new Team(2, new() { LearningRateFactor = 9 });
        run.Start(..).Training.RunLoops();

        run.AssertRamp(9, from: 0);
        run.AssertFactor(9, from: 0.2, to: 1);
        Assert.Equal([9], run.LoggedFactors(nameof(LogMessages.FactorPlan)));
        string summary = run.Training[0].Merged!.Summary.ToString();
        Assert.Matches(@"Recipe: 1,600 steps, run as 80\d per worker; learning rate × 9 at the end\n", summary);
    }

    [Theory]
    [InlineData("sparse", 1, 0.6561, 0.996, 1 / 0.85)]
    [InlineData("sparse", 4, 0.6561, 0.999, 0.5 / 0.85)]
    [InlineData("ad-psgd", 1, 0.9, 0.996, 1)]
    public void The_time_constants_follow_the_run(string method, int split, double beta1, double beta2, double decay)
    {
        using var run = new Team(4, new() { Method = method }) { Split = split };
        run.Start(..).Until(0.35);

        OptimizerScale first = run.Readings[0].Scale, last = run.Readings[^1].Scale;
        Assert.Equal((0.9, last.Beta2(0.999)), (first.Beta1(0.9), first.Beta2(0.999)));
        Assert.Equal(beta1, last.Beta1(0.9), 1e-4);
        Assert.Equal(beta2, last.Beta2(0.999), 1e-4);
        Assert.Equal((decay, 0.3, 0.95), (last.WeightDecay, last.Beta1(0.3), last.Beta2(0.95)));
    }

    [Theory]
    [InlineData(4, 1, 0)]
    [InlineData(10, 1, 1)]
    [InlineData(10, 10, 0)]
    public void One_line_says_if_the_recipe_is_too_short_for_its_workers(int workers, int split, int lines)
    {
        using var run = new Team(workers) { Split = split };
        run.Start(..).Until(0.01);

        Assert.Equal(lines, run.Training.Logged(nameof(LogMessages.RecipeIsShort)).Length);
    }

    [Fact]
    public void Without_a_plan_the_ramp_takes_2000_steps()
    {
        using var training = new Scenario(2);
        training.Train(500, worker => worker.Dpwa.Scale(OptimizerKind.Adam));

        Assert.Equal(double.Lerp(1, Math.Sqrt(2), 0.25), training[0].Dpwa.Status.LrFactor, 1e-3);
    }

    [Fact]
    public void Without_a_plan_an_absent_worker_is_logged_only_if_it_changes_the_factor()
    {
        using var training = new Scenario(3) { Options = new() { Method = "sparse" } };
        training.Train(200, worker => worker.Dpwa.Scale(OptimizerKind.Adam), only: [0, 1]);

        Assert.Equal(1, training[0].Dpwa.Status.LrFactor);
        Assert.Empty(training.Logged(nameof(LogMessages.FactorChanged)));
    }

    /// <summary>Workers that report a given loss, and record the scale of each step.</summary>
    private sealed class Team(int workers, DpwaOptions? options = null) : IDisposable
    {
        public Scenario Training { get; } = new(workers) { Options = options ?? new() };

        public OptimizerKind Kind { get; init; } = OptimizerKind.Adam;

        public ScalingMode Mode { get; init; }

        public int Split { get; init; } = 1;

        public Func<double, double> Loss { get; init; } = progress => 4 - 3 * progress;

        public List<(double Progress, OptimizerScale Scale)> Readings { get; } = [];

        public Team Start(Range ranks)
        {
            foreach (ScenarioWorker worker in Training.Workers[ranks])
                Training.StartLoop(worker, Loop, progress => worker.ReportedLoss = Loss(progress));
            return this;
        }

        public void Until(double progress)
        {
            while (Readings.Count == 0 || Readings[^1].Progress < progress)
                Training.Cluster.RunNext();
        }

        public void AssertFactor(double expected, double from, double to) => Assert.Equal(
            [expected],
            Readings.Where(one => one.Progress >= from && one.Progress < to)
                .Select(one => Math.Round(one.Scale.LearningRate, 6)).Distinct());

        public void AssertRamp(double target, double from) => Assert.All(
            Readings.Where(one => one.Progress >= from && one.Progress < 0.2),
            one => Assert.Equal(1 + (target - 1) * 5 * one.Progress, one.Scale.LearningRate, 1e-6));

        public double[] LoggedFactors(string message) =>
            [.. Training.Logged(message).Select(line => Math.Round(double.Parse(line["Factor"], CultureInfo.InvariantCulture), 6))];

        public void Dispose() => Training.Dispose();

        private IEnumerable<double> Loop(DpwaConnection dpwa)
        {
            var plan = PlanRequest.Of(Dpwa.Progress.DataKind.Counted, 1, 1, epochs: null, Steps / Split, seed: 0);
            dpwa.Worker.BeginPlan(plan with { WorkersPerStep = Split });
            while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
            {
                dpwa.Worker.Loop.Batches.Draw(1);
                dpwa.Worker.Loop.Batches.Consume();
                Readings.Add((dpwa.Progress!.Value, dpwa.Worker.Loop.Scale(Kind, Mode)));
                yield return dpwa.Progress.Value;
            }
        }
    }
}
