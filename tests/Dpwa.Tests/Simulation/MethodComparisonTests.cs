using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Methods.OneWay;

namespace Dpwa.Tests.Simulation;

/// <summary>Compares methods on a noisy quadratic, whose optimum is 0.</summary>
public class MethodComparisonTests
{
    private const int Weights = 5000;

    private static readonly MethodComparison Usual = new() { Duration = Seconds(10), Points = 10 };

    private static readonly SimulatedMethod[] All =
        [.. GossipMethods.Names.Select(name => new SimulatedMethod(name)), "all-reduce", "alone", new(() => new HalfwayAveraging())];

    private readonly List<(int Rank, double Progress, float First)> _steps = [];

    public static TheoryData<int> Methods => [.. Enumerable.Range(0, All.Length)];

    [Fact]
    public void Every_method_starts_from_the_same_weights_and_ends_with_one_model()
    {
        IReadOnlyList<LearningCurve> curves = Usual.Run(Trainer, All);

        Assert.Equal([.. GossipMethods.Names, "all-reduce", "alone", nameof(HalfwayAveraging)], curves.Select(curve => curve.Method));
        Assert.All(curves, curve =>
        {
            Assert.Equal(Enumerable.Range(0, 11).Select(i => Seconds(i)), curve.Points.Select(point => point.Time));
            Assert.Equal((0, 1, 0), (curve.Points[0].Steps, curve.Points[0].Evaluation, curve.Points[0].ConsensusDistance));
            Assert.Equal(0, curve.Merged.ConsensusDistance);
        });

        // Four workers average their noise.
        double alone = curves.Single(curve => curve.Method == "alone").Merged.Evaluation;
        Assert.All(curves.Where(curve => curve.Method != "alone"), curve => Assert.InRange(curve.Merged.Evaluation, 0, 0.7 * alone));
    }

    [Theory]
    [Slow]
    [MemberData(nameof(Methods))]
    public void The_same_seed_gives_the_same_curve(int method)
    {
        MethodComparison hard = Usual with
        {
            Settings = new() { Speeds = [0.5], Network = new() { BytesPerSecond = 200_000 } },
            Outages = [new(1, Seconds(2), Seconds(5))],
        };

        Assert.Equal(Csv(hard), Csv(hard));
        if (method < GossipMethods.Names.Length)
            Assert.NotEqual(Csv(hard), Csv(hard with { Settings = hard.Settings with { Seed = 2 } }));

        string Csv(MethodComparison comparison) => LearningCurve.ToCsv(comparison.Run(Trainer, All[method]));
    }

    [Fact]
    public void A_straggler_slows_only_an_all_reduce_down()
    {
        MethodComparison comparison = Usual with { Settings = new() { Speeds = [0.25], Jitter = 0, Network = new() { Latency = 0 } } };

        Assert.Equal([325, 100, 100], comparison.Run(Trainer, "sparse", "all-reduce", "alone").Select(curve => curve.Points[^1].Steps));
    }

    [Fact]
    public void An_all_reduce_speeds_up_only_when_its_straggler_is_killed()
    {
        MethodComparison comparison = Usual with
        {
            Settings = new() { Speeds = [0.01], Jitter = 0, Network = new() { Latency = 0 } },
            Outages = [new(0, Seconds(9))],
        };

        Assert.Equal(3 * 10, comparison.Run(Trainer, "all-reduce")[0].Points[^1].Steps);
    }

    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    [InlineData("all-reduce")]
    public void A_worker_takes_no_step_in_its_outage_and_returns_with_the_model_of_its_peers(string method)
    {
        MethodComparison comparison = Usual with
        {
            Duration = Seconds(100),
            Outages = [new(0, Seconds(0), Seconds(50)), new(1, Seconds(20), Seconds(70)), new(2, Seconds(90))],
        };
        LearningCurve curve = comparison.Run(Trainer, method)[0];

        Assert.DoesNotContain(_steps, step => step is (0, < 0.5, _) or (1, > 0.2 and < 0.7, _) or (2, > 0.9, _));
        Assert.InRange(_steps.First(step => step.Rank == 0).First, -0.3, 0.3);
        Assert.InRange(_steps.First(step => step is (1, > 0.5, _)).First, -0.3, 0.3);
        Assert.Equal(0, curve.Merged.ConsensusDistance);
    }

    [Fact]
    public void The_consensus_distance_is_the_root_mean_square_of_the_distances_from_the_average()
    {
        MethodComparison apart = Usual with { Workers = 2, Settings = new() { Options = new() { FetchProbability = 0 } } };
        LearningCurve curve = apart.Run(Constant, "ad-psgd")[0];

        Assert.Equal(3 * Math.Sqrt(Weights), curve.Points[^1].ConsensusDistance, 0.01);

        static VirtualTrainer Constant(SimulatedWorker worker)
        {
            var model = new VirtualModel(ParameterLayout.Flat(Weights));
            return new(model, () =>
            {
                model.Values().Fill(6 * worker.Rank);
                return 0;
            });
        }
    }

    [Fact]
    public void Mistakes_are_reported_before_anything_runs()
    {
        Fails("number of workers", Usual with { Workers = 0 });
        Fails("rank from 0 to 3", Usual with { Outages = [new(4, Seconds(1))] });
        Fails("overlap", Usual with { Outages = [new(0, Seconds(1)), new(0, Seconds(2), Seconds(3))] });
        Fails("All workers are down", Usual with { Workers = 1, Outages = [new(0, Seconds(1), Seconds(2))] });
        Fails("speeds", Usual with { Settings = new() { Speeds = [0] } });
        Assert.Contains("all-reduce", Assert.Throws<ArgumentException>(() => Usual.Run(Trainer, "ddp")).Message, StringComparison.Ordinal);
        Assert.Empty(_steps);

        void Fails(string text, MethodComparison comparison) => Assert.Contains(
            text, Assert.Throws<ArgumentException>(() => comparison.Run(Trainer, "sparse")).Message, StringComparison.Ordinal);
    }

    private static TimeSpan Seconds(int seconds) => TimeSpan.FromSeconds(seconds);

    /// <summary>The ranks start from different weights, which the comparison must replace.</summary>
    private VirtualTrainer Trainer(SimulatedWorker worker)
    {
        (VirtualModel model, Random random) = (new(ParameterLayout.Flat(Weights)), new(worker.Rank));
        model.Values().Fill(1 + worker.Rank);
        return new(model, Step) { Evaluate = Loss };

        double Loss() => model.Values().ToArray().Average(value => (double)value * value);

        double Step()
        {
            _steps.Add((worker.Rank, worker.Progress, model.Values()[0]));
            foreach (ref float value in model.Values())
                value -= 0.1f * (value + random.NextSingle() - 0.5f);
            return Loss();
        }
    }
}
