using Dpwa.Monitoring;
using Dpwa.Run.Progress;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Run.Progress;

/// <summary>The scale of the optimizer, as a training loop reads it.</summary>
public sealed class RecipeScalingTests
{
    /// <summary>The steps of the recipe.</summary>
    private const int Steps = 1600;

    [Theory]
    [InlineData("sparse", OptimizerKind.Adam, 1, 1, 1)]
    [InlineData("sparse", OptimizerKind.Adam, 3, 1, 3)]
    [InlineData("sparse", OptimizerKind.Adam, 9, 1, 8)]
    [InlineData("ad-psgd", OptimizerKind.Adaptive, 4, 1, 4)]
    [InlineData("ad-psgd", OptimizerKind.Adam, 4, 4, 2)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 4, 1, 2)]
    [InlineData("ad-psgd", OptimizerKind.Sgd, 4, 4, 1)]
    [InlineData("sparse", OptimizerKind.Sgd, 4, 1, 1)]
    [InlineData("sparse", OptimizerKind.None, 4, 1, 1)]
    public void While_the_loss_falls_all_workers_rise_from_1_to_the_ceiling(
        string method, OptimizerKind kind, int workers, int split, double ceiling)
    {
        using var run = new Team(workers, new() { Method = method }) { Kind = kind, Split = split };
        run.Start(..).Until(0.5);

        run.AssertFactor(1, from: 0.02, to: 0.04);
        run.AssertFactor(ceiling, from: 0.4, to: 0.5);
        Assert.Equal(ceiling, run.Training[0].Dpwa.Status.LrFactor, 1e-9);
    }

    [Theory]
    [InlineData(OptimizerKind.Adam, 2)]
    [InlineData(OptimizerKind.Sgd, 1)]
    public void Without_a_loss_only_Adam_rises_to_the_square_root_and_one_line_says_so(OptimizerKind kind, double factor)
    {
        using var run = new Team(4) { Kind = kind, Loss = _ => double.NaN };
        run.Start(..).Until(0.5);

        run.AssertFactor(1, from: 0, to: 0.1);
        run.AssertFactor(factor, from: 0.3, to: 0.5);
        Assert.Single(run.Training.Logged(nameof(LogMessages.NoLoss)));
    }

    [Fact]
    public void A_sharp_rise_halves_the_factor_of_all_workers_once_and_for_good()
    {
        using var run = new Team(4) { Loss = progress => 4 - 3 * progress + (progress is > 0.55 and < 0.58 ? 5 : 0) };
        run.Start(..2).Until(0.007);
        run.Start(2..).Until(0.9);

        run.AssertFactor(4, from: 0.4, to: 0.55);
        run.AssertFactor(2, from: 0.6, to: 0.9);
    }

    [Theory]
    [InlineData(OptimizerKind.Adam, 0.5)]
    [InlineData(OptimizerKind.Sgd, 0.125)]
    public void With_absent_workers_a_ceiling_below_1_applies_from_the_start(OptimizerKind kind, double factor)
    {
        using var run = new Team(16) { Kind = kind, Split = 16 };
        run.Start(..2).Until(0.3);

        run.AssertFactor(factor, from: 0.005, to: 0.3);
    }

    [Fact]
    public void Late_workers_raise_the_factor_step_by_step_and_it_falls_when_the_main_worker_dies()
    {
        using var run = new Team(4);
        run.Start(..1).Until(0.2);
        run.Start(1..).Until(0.6);
        run.Training.Cluster.Kill(0);
        run.Until(0.9);

        run.AssertFactor(1, from: 0, to: 0.2);
        Assert.Contains(run.Readings, one => one.Scale.LearningRate is > 2.8 and < 2.9);
        run.AssertFactor(4, from: 0.5, to: 0.6);
        run.AssertFactor(3, from: 0.8, to: 0.9);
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

        using var run = new Team(4) { Loss = _ => 1 };
        foreach (ScenarioWorker worker in run.Training.Workers)
        {
            run.Training.Connect(worker);
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
        }

        run.Start(..).Until(0.5);

        run.AssertFactor(4, from: 0.42, to: 0.5);
    }

    [Fact]
    public void A_fixed_factor_applies_from_the_first_step_whatever_the_loss_does()
    {
        using var run = new Team(2, new() { LearningRateFactor = 3 }) { Loss = progress => 1 + 100 * progress };
        run.Start(..).Training.RunLoops();

        run.AssertFactor(3, from: 0, to: 1);
        string summary = run.Training[0].Merged!.Summary.ToString();
        Assert.Matches(@"Recipe: 1,600 steps, run as 80\d per worker; learning rate × 3 at the end\n", summary);
    }

    [Theory]
    [InlineData("sparse", 1, 0.6561, 0.996, 1)]
    [InlineData("sparse", 4, 0.6561, 0.999, 0.5)]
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
    public void Without_a_plan_the_windows_count_steps()
    {
        using var training = new Scenario(2);
        training.Train(390, Scale);
        Assert.Equal(1, training[0].Dpwa.Status.LrFactor);
        training.Train(200, Scale);
        Assert.Equal(Math.Sqrt(2), training[0].Dpwa.Status.LrFactor, 1e-9);

        static void Scale(ScenarioWorker worker)
        {
            worker.ReportedLoss = 1000.0 / (1000 + worker.Step);
            worker.Dpwa.Scale(OptimizerKind.Adam);
        }
    }

    /// <summary>Workers that report a given loss, and record the scale of each step.</summary>
    private sealed class Team(int workers, DpwaOptions? options = null) : IDisposable
    {
        private readonly Random _random = new(1);

        public Scenario Training { get; } = new(workers) { Options = options ?? new() };

        public OptimizerKind Kind { get; init; } = OptimizerKind.Adam;

        public int Split { get; init; } = 1;

        public Func<double, double> Loss { get; init; } = progress => 4 - 3 * progress;

        public List<(double Progress, OptimizerScale Scale)> Readings { get; } = [];

        public Team Start(Range ranks)
        {
            foreach (ScenarioWorker worker in Training.Workers[ranks])
                Training.StartLoop(worker, Loop, progress => worker.ReportedLoss = Loss(progress) + 0.1 * _random.NextDouble());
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

        public void Dispose() => Training.Dispose();

        private IEnumerable<double> Loop(DpwaConnection dpwa)
        {
            var plan = PlanRequest.Of(Dpwa.Cluster.Membership.DataKind.Counted, 1, 1, epochs: null, Steps / Split, seed: 0);
            dpwa.Worker.BeginPlan(plan with { WorkersPerStep = Split });
            while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
            {
                dpwa.Worker.Loop.Draw(1);
                dpwa.Worker.Loop.Consume();
                Readings.Add((dpwa.Progress!.Value, dpwa.Scale(Kind)));
                yield return dpwa.Progress.Value;
            }
        }
    }
}
