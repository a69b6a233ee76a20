using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Hosting;
using Dpwa.Methods;
using Dpwa.Simulation;
using Dpwa.Tests.FinalMerge;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

/// <summary>Compares the traffic that <c>dpwa run --estimate</c> predicts with that of whole runs in virtual time.</summary>
public sealed class TrialEstimateTests
{
    private const int Steps = 200;

    [Theory]
    [InlineData(4, 20_000, 1000)]
    [InlineData(2, 100_000, 100)]
    [InlineData(4, 100_000, 20)]
    [InlineData(4, 100_000, 0.2)]
    [InlineData(8, 50_000, 100)]
    public void The_traffic_of_sparse_gossip_is_within_a_quarter(int workers, int weights, double megabits) =>
        Assert.InRange(EstimateOverRun(GossipMethods.Sparse, workers, weights, megabits), 0.75, 1.25);

    [Theory]
    [Slow]
    [InlineData(4, 1_000_000, 1)]
    [InlineData(4, 1_000_000, 20)]
    [InlineData(4, 5_000_000, 20)]
    [InlineData(4, 5_000_000, 100)]
    [InlineData(4, 5_000_000, 1000)]
    [InlineData(16, 500_000, 100)]
    public void The_traffic_of_larger_runs_is_within_a_quarter(int workers, int weights, double megabits) =>
        Assert.InRange(EstimateOverRun(GossipMethods.Sparse, workers, weights, megabits), 0.75, 1.25);

    [Theory]
    [InlineData(0.001)]
    [InlineData(0.1)]
    public void The_traffic_of_a_saturated_link_is_within_a_quarter_at_any_latency(double latency) =>
        Assert.InRange(EstimateOverRun(GossipMethods.Sparse, workers: 4, weights: 100_000, megabits: 0.3, latency: latency), 0.75, 1.25);

    [Fact]
    public void The_traffic_includes_running_statistics() =>
        Assert.InRange(EstimateOverRun(GossipMethods.Sparse, workers: 4, weights: 50_000, megabits: 100, statistics: 2000), 0.75, 1.25);

    [Theory]
    [InlineData(GossipMethods.AdPsgd)]
    [InlineData(GossipMethods.GoSgd)]
    [InlineData(GossipMethods.Pull)]
    public void Other_methods_send_at_most_their_estimate(string method) =>
        Assert.InRange(EstimateOverRun(method, workers: 4, weights: 20_000, megabits: 1000), 0.95, 2.5);

    [Fact]
    public void The_transfer_time_follows_the_formula_of_the_guide()
    {
        var trial = new TrialReport { Method = GossipMethods.Sparse, Weights = 40_000_000, UpdateSeconds = 0.5, MaxUpload = 20 };

        Assert.Equal(128, new TrialEstimate(trial, PlannedRoute.Direct).TransferTime, tolerance: 1e-6);
        Assert.Equal(3 * 128, new TrialEstimate(trial with { Workers = 4 }, PlannedRoute.ThroughFirstMachine).TransferTime, 1e-6);
    }

    [Fact]
    public void A_relay_makes_the_copies_that_machines_with_open_ports_make_themselves()
    {
        var trial = new TrialReport { Method = GossipMethods.Sparse, Workers = 4, UpdateSeconds = 1, BytesPerUpdate = 1000 };

        RunTraffic?[] messages = [.. Enum.GetValues<PlannedRoute>().Select(route => new TrialEstimate(trial, route).MessagesPerSecond)];

        Assert.Equal([new(4000, 12_000), new(16_000, 0), new(12_000, 0), new(12_000, 0)], messages);
    }

    [Fact]
    public void A_short_run_on_a_slow_link_waits_for_the_first_and_the_final_copy()
    {
        var trial = new TrialReport
        {
            Method = GossipMethods.Sparse,
            Workers = 2,
            ModelBytes = 300_000_000,
            MaxUpload = 8,
            StartUpSeconds = 20,
            UpdateSeconds = 1,
            UpdatesPerWorker = 100,
            BytesPerUpdate = 0,
        };

        var estimate = new TrialEstimate(trial, PlannedRoute.ThroughRelay);

        Assert.Equal(20 + 200, estimate.TimesAlone!.Total);
        Assert.Equal(20 + 400 + 300, estimate.Times!.Total, tolerance: 5);
        Assert.Equal(600e6, estimate.Traffic!.Machines, tolerance: 1e6);
    }

    /// <summary>Returns the estimate of a worker's upload, divided by the mean upload of a run with its final merge.</summary>
    private static double EstimateOverRun(
        string method, int workers, int weights, double megabits, int statistics = 2, double latency = 0.01)
    {
        TensorInfo[] tensors =
        [
            new("weights", [weights], ElementType.Float32, TensorRole.Parameter),
            new("running_mean", [statistics], ElementType.Float32, TensorRole.Statistic),
        ];
        var layout = new ParameterLayout(tensors);
        var trial = new TrialReport
        {
            Method = method,
            Workers = workers,
            MaxUpload = megabits,
            UpdateSeconds = RandomWalks.StepTime.TotalSeconds,
            BytesPerUpdate = MethodFactory.EstimateMessageBytes(method, layout, workers),
        };
        double perSecond = new TrialEstimate(trial, PlannedRoute.Direct).MessagesPerSecond!.Total / workers;
        double estimate = perSecond * Steps * RandomWalks.StepTime.TotalSeconds;

        using var fleet = new RandomWalks(workers, layout)
        {
            Options = new DpwaOptions { Method = method, FinalModel = FinalModelScope.Saver },
            Network = new VirtualNetworkSettings { BytesPerSecond = megabits * 1e6 / 8, Latency = latency },
        };
        fleet.Train(Steps);
        fleet.Merge();
        double sent = fleet.Workers.Average(worker => worker.Dpwa.Status.BytesSent);
        TestContext.Current.TestOutputHelper!.WriteLine($"Estimated {estimate:N0} bytes, sent {sent:N0}: {estimate / sent:0.00}");
        return estimate / sent;
    }

    /// <summary>Workers whose weights have the usual size in a transformer, and move as with Adam at a rate of 0.0002.</summary>
    private sealed class RandomWalks(int workers, ParameterLayout layout) : Fleet<RandomWalks.Worker>(workers)
    {
        private readonly float[] _noise = SparseFleet.Gaussian(2 * (int)layout.Elements, seed: 1);

        protected override Worker CreateWorker(int index) => new(index, layout, _noise);

        internal sealed class Worker(int index, ParameterLayout layout, float[] noise) : FleetWorker(index), IParameterSet
        {
            private readonly Random _random = new(index);
            private readonly float[] _values = [.. noise.Take((int)layout.Elements).Select(value => 0.02f * value)];

            public ParameterLayout Layout => layout;

            public Span<byte> Segment(int index)
            {
                int weights = (int)layout.Tensors[0].Elements;
                return MemoryMarshal.AsBytes(_values.AsSpan(index == 0 ? ..weights : weights..));
            }

            public override void Learn() =>
                TensorPrimitives.MultiplyAdd(noise.AsSpan(_random.Next(_values.Length), _values.Length), 0.0002f, _values, _values);
        }
    }
}
