using Dpwa.Policies;

namespace Dpwa.Tests.Policies;

/// <summary>Tests which codec follows from the durations of steps and exchanges.</summary>
public class CodecSelectorTests
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(100);

    [Fact]
    public void After_a_congestion_raw_values_cross_again()
    {
        var link = new MeasuredLink();
        Assert.InRange(link.Differences(300, raw: 1000, difference: 100), 250, 300);
        link.Differences(40, raw: 2, difference: 4);
        Assert.Equal(0, link.Differences(300, raw: 2, difference: 4));
    }

    /// <summary>It opens a connection, and the code has not been compiled yet.</summary>
    [Theory]
    [InlineData(1, 95, 1, 4)]
    [InlineData(45, 670, 35, 75)]
    [InlineData(1000, 15_000, 800, 1700)]
    public void A_slow_first_exchange_does_not_decide_how_models_cross(int megabytes, double first, double raw, double difference)
    {
        var link = new MeasuredLink(megabytes);

        // A worker may answer a peer while it asks it.
        link.Measure(first, isQuantized: false);
        link.Measure(first, isQuantized: false);
        Assert.Equal(0, link.Differences(100, raw, difference));
    }

    /// <summary>At 100 and 500 Mbit/s. One exchange in 32 is a probe, and its fragment takes no longer than others.</summary>
    [Theory]
    [InlineData(3600, 460)]
    [InlineData(720, 95)]
    public void Raw_values_hardly_cross_a_slow_link(double raw, double difference) =>
        Assert.Equal(1 + 5, 160 - new MeasuredLink().Differences(160, raw, difference));

    [Fact]
    public void However_long_a_congestion_takes_differences_cross_a_slow_link_again()
    {
        for (int congestion = 0; congestion < 60; congestion++)
        {
            var link = new MeasuredLink();
            link.Differences(30, raw: 8000, difference: 1200);
            link.Differences(congestion, raw: 40_000, difference: 6000);
            link.Differences(60, raw: 8000, difference: 1200);
            Assert.InRange(link.Differences(100, raw: 8000, difference: 1200), 90, 100);
        }
    }

    /// <summary>The link of a worker that has trained for a second. Times are those of a whole model in milliseconds.</summary>
    private sealed class MeasuredLink
    {
        private readonly CodecSelector _selector;
        private readonly long _bytes;
        private LinkSpeed _speed;

        public MeasuredLink(int megabytes = 45)
        {
            var steps = new StepTimer();
            for (int step = 0; step < 10; step++)
                steps.Stepped(step * Step);
            _bytes = megabytes * 1_000_000L;
            _selector = new(PayloadCodec.Auto, _bytes, _bytes / 8, steps);
        }

        public void Measure(double time, bool isQuantized) =>
            _speed = _speed.After(isQuantized ? _bytes / 8 : _bytes, TimeSpan.FromMilliseconds(time), TimeSpan.Zero, isQuantized);

        public int Differences(int exchanges, double raw, double difference) => Enumerable.Range(0, exchanges).Count(_ =>
        {
            bool isQuantized = _selector.WishFor(_speed) == PayloadCodec.Difference;
            Measure(isQuantized ? difference : raw, isQuantized);
            return isQuantized;
        });
    }
}
