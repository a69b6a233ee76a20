using Dpwa.Policies;

namespace Dpwa.Tests.Policies;

/// <summary>Tests which codec follows from the durations of steps and exchanges.</summary>
public class CodecSelectorTests
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(100);

    [Fact]
    public void After_a_congestion_whole_models_cross_again()
    {
        CodecSelector selector = Trained();
        Assert.InRange(Differences(selector, 300, whole: 1000, difference: 100), 250, 300);
        Differences(selector, 300, whole: 2, difference: 4);
        Assert.InRange(Differences(selector, 300, whole: 2, difference: 4), 0, 30);
    }

    /// <summary>It opens a connection, and the code has not been compiled yet.</summary>
    [Theory]
    [InlineData(1, 95, 1, 4)]
    [InlineData(45, 670, 35, 75)]
    [InlineData(1000, 15_000, 800, 1700)]
    public void A_slow_first_exchange_does_not_decide_how_models_cross(int megabytes, double first, double whole, double difference)
    {
        CodecSelector selector = Trained(megabytes);
        selector.Measured(TimeSpan.FromMilliseconds(first), isQuantized: false);

        // A worker may answer one peer while it asks another.
        selector.Measured(TimeSpan.FromMilliseconds(first), isQuantized: false);
        Assert.InRange(Differences(selector, 20, whole, difference), 0, 2);
        Assert.InRange(Differences(selector, 100, whole, difference), 0, whole < 500 ? 0 : 5);
    }

    /// <summary>At 100 and 500 Mbit/s.</summary>
    [Theory]
    [InlineData(3600, 460, 1)]
    [InlineData(720, 95, 2)]
    public void Whole_models_hardly_cross_a_slow_network(double whole, double difference, int expected) =>
        Assert.Equal(expected, 150 - Differences(Trained(), 150, whole, difference));

    [Fact]
    public void However_long_a_congestion_takes_differences_cross_a_slow_network_again()
    {
        for (int congestion = 0; congestion < 60; congestion++)
        {
            CodecSelector selector = Trained();
            Differences(selector, 30, whole: 8000, difference: 1200);
            Differences(selector, congestion, whole: 40_000, difference: 6000);
            Differences(selector, 60, whole: 8000, difference: 1200);
            Assert.InRange(Differences(selector, 100, whole: 8000, difference: 1200), 90, 100);
        }
    }

    private static int Differences(CodecSelector selector, int exchanges, double whole, double difference) =>
        Enumerable.Range(0, exchanges).Count(_ =>
        {
            bool isQuantized = selector.WishFor(peer: 1) == PayloadCodec.Difference;
            selector.Measured(TimeSpan.FromMilliseconds(isQuantized ? difference : whole), isQuantized);
            return isQuantized;
        });

    /// <summary>Returns the selector of a worker that has trained for a second.</summary>
    private static CodecSelector Trained(int megabytes = 45)
    {
        var steps = new StepTimer();
        for (int step = 0; step < 10; step++)
            steps.Stepped(step * Step);
        return new(PayloadCodec.Auto, megabytes * 1_000_000L, steps);
    }
}
