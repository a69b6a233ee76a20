using System.Globalization;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.OneWay;

public sealed class LinkAdviceTests
{
    private const int Weights = 500_000;

    [Theory]
    [InlineData(ElementType.Float32)]
    [InlineData(ElementType.BFloat16)]
    public void The_warning_names_the_transfer_time_of_the_estimate_for_any_type_of_weights(ElementType type)
    {
        const double megabits = 0.1;
        double seconds = RandomWeights.StepTime.TotalSeconds;
        var trial = new TrialReport { Method = GossipMethods.Sparse, Weights = Weights, UpdateSeconds = seconds, MaxUpload = megabits };
        double estimated = new TrialEstimate(trial, PlannedRoute.Direct).TransferTime;
        using var run = new RandomWeights(type) { Network = new VirtualNetworkSettings { BytesPerSecond = megabits * 1e6 / 8 } };

        run.Train(300);

        // The warning counts only what heartbeats and headers leave of the link, which is over half of it.
        LogEntry warning = Assert.Single(run[0].Logs.Of(nameof(LogMessages.LinkIsSlow)));
        Assert.InRange(double.Parse(warning["Steps"], CultureInfo.InvariantCulture), estimated, 2 * estimated);
    }

    private sealed class RandomWeights(ElementType type) : Fleet<Worker>(2, new DpwaOptions { Method = GossipMethods.Sparse })
    {
        protected override Worker CreateWorker(int index) => new(index, type);
    }

    /// <summary>Sets random weights to 2 in each step, so that there is always more to send than the link carries.</summary>
    private sealed class Worker(int index, ElementType type) : FleetWorker(index), IParameterSet
    {
        /// <summary>The highest byte of the number 2, as float32 and as bfloat16. All other bytes are 0.</summary>
        private const byte Two = 0x40;

        private readonly Random _random = new(index);
        private readonly byte[] _bytes = new byte[Weights * type.Size()];

        public ParameterLayout Layout { get; } = new([new TensorInfo("w", [Weights], type, TensorRole.Parameter)]);

        public Span<byte> Segment(int index) => _bytes;

        public override void Learn()
        {
            for (int i = 0; i < 1000; i++)
                _bytes[(_random.Next(Weights) + 1) * type.Size() - 1] = Two;
        }
    }
}
