using System.Globalization;
using Dpwa.FinalMerge;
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

    private static readonly DpwaOptions Sparse = new() { Method = "sparse" };
    private static readonly Slope Downhill = new(-1);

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
        Assert.Equal(factor, Assert.Single(run.LoggedFactors(nameof(LogMessages.FactorChanged))), tolerance: 0.006);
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

    [Theory]
    [InlineData(OptimizerKind.Adam, 2, 2.5)]
    [InlineData(OptimizerKind.Adam, 4, 5)]
    [InlineData(OptimizerKind.Adaptive, 8, 8)]
    public void After_the_ramp_a_falling_loss_raises_the_factor_to_its_limit(OptimizerKind kind, int workers, double limit)
    {
        using var run = new Team(workers, Sparse) { Kind = kind, Slope = _ => Downhill };
        run.Start(..).Until(0.5);

        run.AssertRamp(Math.Min(2, Math.Sqrt(workers)), from: 0.02);
        run.AssertFactor(limit, from: 0.35, to: 0.5);
        Assert.Contains(run.Training.Logged(nameof(LogMessages.Plan)), line => $"{line}".Contains($" to {limit} (change"));
        Assert.Empty(run.Training.Logged(nameof(LogMessages.CautiousFactor)));

        // The weights shrink by the product of both factors, which must not depend on the slope.
        Assert.Single(run.Readings.Where(one => one.Progress > 0.1).DistinctBy(one => Math.Round(Shrinkage(one.Scale), 6)));

        static double Shrinkage(OptimizerScale scale) => scale.LearningRate * scale.WeightDecay;
    }

    [Theory]
    [InlineData("ad-psgd", OptimizerKind.Adam, 1, null, 4)]
    [InlineData("sparse", OptimizerKind.Sgd, 1, null, 2)]
    [InlineData("sparse", OptimizerKind.Adam, 2, null, 1.414214)]
    [InlineData("sparse", OptimizerKind.Adam, 1, 3.0, 3)]
    public void The_slope_has_no_effect_with_averaging_SGD_a_divided_batch_or_a_given_factor(
        string method, OptimizerKind kind, int split, double? given, double factor)
    {
        var options = new DpwaOptions { Method = method, LearningRateFactor = given };
        using var run = new Team(4, options) { Kind = kind, Split = split, Slope = _ => Downhill };
        run.Start(..).Until(0.4);

        run.AssertFactor(factor, from: 0.2, to: 0.4);
        Assert.DoesNotContain(run.Readings, one => one.Scale.NeedsSlope);
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(-1, true)]
    public void The_factor_returns_to_the_formula_if_the_loss_or_the_schedule_rises(double slope, bool hasScheduleRisen)
    {
        using var run = new Team(4, Sparse) { Slope = progress => progress < 0.4 ? Downhill : new Slope(slope, hasScheduleRisen) };
        run.Start(..).Until(0.6);

        run.AssertFactor(5, from: 0.3, to: 0.4);
        run.AssertFactor(2, from: hasScheduleRisen ? 0.4 : 0.43, to: 0.6);
    }

    [Theory]
    [InlineData(double.NaN)]
    [InlineData(double.NegativeInfinity)]
    [InlineData(0)]
    public void A_step_with_an_overflow_or_without_a_gradient_does_not_count(double slope)
    {
        using var run = new Team(4, Sparse) { Slope = _ => new Slope(slope) };
        run.Start(..).Until(0.4);

        run.AssertFactor(2, from: 0.2, to: 0.4);
    }

    [Fact]
    public void The_steps_after_a_load_do_not_count()
    {
        using var run = new Team(4, Sparse) { Slope = progress => progress < 0.3 ? Downhill : new Slope(1) };
        run.Start(..).Until(0.29);
        run.BeforeScale = dpwa => dpwa.Worker.Parts.Model!.Parts.Replica.Ledgers.Load();
        run.Until(0.4);

        run.AssertFactor(5, from: 0.29, to: 0.4);
    }

    [Fact]
    public void An_island_that_takes_a_larger_batch_than_the_recipe_keeps_the_formula() =>
        Assert.False(new ScalingRule(OptimizerKind.Adam, ScalingMode.Full, true, Workers: 2, Split: 0.1) { HasSlope = true }.FollowsSlope);

    [Fact]
    public void Noise_hardly_raises_the_factor()
    {
        var boost = new SlopeBoost();
        var random = new Random(1);

        double mean = Enumerable.Range(0, 100_000).Average(_ => boost.Next(random.NextDouble() - 0.5, limit: 2.5));

        Assert.InRange(mean, 1, 1.05);
    }

    [Fact]
    public void The_limit_counts_the_workers_that_train_and_the_last_lines_give_the_mean()
    {
        using var run = new Team(4, Sparse) { Slope = _ => Downhill };
        run.Start(..2).Training.RunLoops();

        run.AssertFactor(2.5, from: 0.25, to: 0.9);
        Assert.Equal(["1.41 to 2.5"], run.Training.Logged(nameof(LogMessages.FactorChanged)).Select(line => line["Factor"]));
        Assert.EndsWith("; lr × 2.2 on average", LastLines.Of(run.Training[0].Merged!.Summary).First().Text);
    }

    [Fact]
    public void All_workers_report_the_same_mean_although_one_has_missed_the_ramp()
    {
        using var run = new Team(2, Sparse) { Slope = _ => Downhill };
        run.Start(..1).Until(0.5);
        run.Start(1..).Training.RunLoops();

        RunSummary[] summaries = [.. run.Training.Workers.Select(worker => worker.Merged!.Summary)];
        Assert.NotEqual(run.Training[0].Dpwa.Worker.Loop.Scaling.MeanFactor, run.Training[1].Dpwa.Worker.Loop.Scaling.MeanFactor);
        Assert.NotNull(Assert.Single(summaries.Select(summary => summary.MeanLearningRateFactor).Distinct()));
        Assert.Single(summaries.Select(summary => summary.Recipe).Distinct());
    }

    [Theory]
    [InlineData(OptimizerKind.Sgd, 2, 1.5, 0.5)]
    [InlineData(OptimizerKind.Adam, 2, 1.224745, 0.707107)]
    [InlineData(OptimizerKind.Sgd, 4, 2, 0.8)]
    [InlineData(OptimizerKind.None, 2, 1, 1)]
    public void With_own_data_a_worker_counts_by_its_samples_among_those_that_train(
        OptimizerKind kind, int workers, double large, double small)
    {
        using var run = new Team(5) { Kind = kind, Mode = ScalingMode.Manual, OwnSizes = [300, 100, 50, 50, 10_000] };
        run.Start(..workers).Until(0.5);

        Assert.Equal(large, run.Training[0].Dpwa.Status.LrFactor, 1e-6);
        Assert.Equal(small, run.Training[1].Dpwa.Status.LrFactor, 1e-6);
    }

    [Fact]
    public void A_site_that_has_died_has_no_share()
    {
        using var run = new Team(2) { Mode = ScalingMode.Manual, OwnSizes = [300, 900] };
        run.Start(..).Until(0.1);
        run.Training.Cluster.Kill(1);
        run.Until(0.95);

        Assert.Equal(1, run.Training[0].Dpwa.Status.LrFactor);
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
        Assert.Matches(@"Recipe: 1,600 steps, run as 80\d updates per worker; learning rate × 9 at the end\n", summary);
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
    [InlineData(4, 4, 1, 0)]
    [InlineData(10, 10, 1, 1)]
    [InlineData(10, 10, 10, 0)]
    [InlineData(12, 4, 1, 0)]
    [InlineData(12, 10, 1, 1)]
    public void One_line_says_if_the_recipe_is_too_short_for_the_workers_that_train(int worldSize, int workers, int split, int lines)
    {
        using var run = new Team(worldSize) { Split = split };
        run.Start(..workers).Until(0.3);

        string expected = "RecipeIsShort: This recipe is short for 10 workers: each makes only 160 updates for its 1,600 steps, so "
            + "expect a worse model than from one process. Train longer, or use fewer workers.";
        IEnumerable<string> warnings = run.Training.Logged(nameof(LogMessages.RecipeIsShort)).Select(line => $"{line}");
        Assert.Equal(Enumerable.Repeat(expected, lines), warnings);
    }

    [Fact]
    public void Workers_that_come_after_the_first_step_can_make_a_recipe_short_but_with_the_slope_it_only_may_be_worse()
    {
        using var run = new Team(10, Sparse) { Slope = _ => Downhill };
        run.Start(..1).Until(0.05);
        run.Start(1..).Until(0.3);

        string warning = Assert.Single(run.Training.Logged(nameof(LogMessages.RecipeIsShort))).ToString();
        Assert.Contains("10 workers: each makes only 160 updates for its 1,600 steps, so the model may be worse", warning);
    }

    [Fact]
    public void With_own_data_no_recipe_is_called_short_even_if_its_length_is_in_steps()
    {
        using var run = new Team(10) { OwnDataSize = 1000 };
        run.Start(..).Until(0.3);

        Assert.Empty(run.Training.Logged(nameof(LogMessages.RecipeIsShort)));
    }

    [Fact]
    public void The_C_interface_has_the_engines_lag_of_the_slope() =>
        Assert.Contains($"#define DPWA_SLOPE_LAG {Slope.Lag}", File.ReadLines(Path.Combine(Repository.Root, "src/Dpwa.Native/dpwa.h")));

    [Fact]
    public void A_run_with_a_reward_reports_no_loss()
    {
        using var run = new Team(2) { HasReward = true };
        run.Start(..).Training.RunLoops();

        Assert.Null(run.Training[0].Merged!.Summary.Loss);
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

        /// <summary>The slope at a progress; null if the workers do not measure it.</summary>
        public Func<double, Slope>? Slope { get; init; }

        /// <summary>The size of each worker's own data set, for one epoch; null if they share the steps.</summary>
        public int[]? OwnSizes { get; init; }

        /// <inheritdoc cref="PlanRequest.OwnDataSize"/>
        public long OwnDataSize { get; init; }

        public bool HasReward { get; init; }

        public Action<DpwaConnection>? BeforeScale { get; set; }

        public Func<double, double> Loss { get; init; } = progress => 4 - 3 * progress;

        public List<(double Progress, OptimizerScale Scale)> Readings { get; } = [];

        public Team Start(Range ranks)
        {
            foreach (ScenarioWorker worker in Training.Workers[ranks])
                Training.StartLoop(worker, dpwa => Loop(dpwa, worker.Index), progress => worker.ReportedLoss = Loss(progress));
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

        private IEnumerable<double> Loop(DpwaConnection dpwa, int rank)
        {
            PlanRequest plan = OwnSizes is null
                ? PlanRequest.Of(Dpwa.Progress.DataKind.Counted, 1, 1, epochs: null, Steps / Split, seed: 0)
                : PlanRequest.Of(Dpwa.Progress.DataKind.Own, OwnSizes[rank], 1, epochs: 1, steps: null, seed: 0);
            dpwa.Worker.BeginPlan(plan with { WorkersPerStep = Split, HasReward = HasReward, OwnDataSize = OwnDataSize });
            while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
            {
                dpwa.Worker.Batches.Draw(1);
                dpwa.Worker.Batches.Consume();
                BeforeScale?.Invoke(dpwa);
                double progress = dpwa.Progress!.Value;
                Readings.Add((progress, dpwa.Worker.Scale(Kind, Mode, Slope?.Invoke(progress))));
                yield return progress;
            }
        }
    }
}
