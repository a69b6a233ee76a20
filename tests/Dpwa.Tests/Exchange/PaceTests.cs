using Dpwa.Algorithms;
using Dpwa.Model.Codecs;

namespace Dpwa.Tests.Exchange;

/// <summary>Tests what a worker concludes from the durations of steps and exchanges.</summary>
public class PaceTests
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(100);

    [Fact]
    public void After_a_congestion_whole_models_cross_again()
    {
        Pace pace = Trained();
        Assert.InRange(Differences(pace, 300, whole: 1000, difference: 100), 250, 300);
        Differences(pace, 300, whole: 2, difference: 4);
        Assert.InRange(Differences(pace, 300, whole: 2, difference: 4), 0, 30);
    }

    /// <summary>It opens a connection, and the code has not been compiled yet.</summary>
    [Theory]
    [InlineData(1, 95, 1, 4)]
    [InlineData(45, 670, 35, 75)]
    [InlineData(1000, 15_000, 800, 1700)]
    public void A_slow_first_exchange_does_not_decide_how_models_cross(int megabytes, double first, double whole, double difference)
    {
        Pace pace = Trained(megabytes);
        pace.Exchanged(TimeSpan.FromMilliseconds(first), isDifference: false, isOwn: true);

        // A worker may answer one peer while it asks another.
        pace.Exchanged(TimeSpan.FromMilliseconds(first), isDifference: false, isOwn: false);
        Assert.InRange(Differences(pace, 20, whole, difference), 0, 2);
        Assert.InRange(Differences(pace, 100, whole, difference), 0, whole < 500 ? 0 : 5);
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
            Pace pace = Trained();
            Differences(pace, 30, whole: 8000, difference: 1200);
            Differences(pace, congestion, whole: 40_000, difference: 6000);
            Differences(pace, 60, whole: 8000, difference: 1200);
            Assert.InRange(Differences(pace, 100, whole: 8000, difference: 1200), 90, 100);
        }
    }

    /// <summary>Some workers are on the same machine, and others behind a slow network.</summary>
    [Fact]
    public void What_crosses_shared_memory_says_nothing_about_the_network()
    {
        Pace pace = Trained();
        int differences = 0;
        for (int i = 0; i < 100; i++)
        {
            pace.Exchanged(TimeSpan.FromMilliseconds(30), isDifference: null, isOwn: true);
            differences += Differences(pace, 1, whole: 8000, difference: 1200);
        }

        Assert.InRange(differences, 90, 100);
    }

    private static int Differences(Pace pace, int exchanges, double whole, double difference) => Enumerable.Range(0, exchanges).Count(_ =>
    {
        bool isDifference = pace.Codec == PayloadCodec.Difference;
        pace.Exchanged(TimeSpan.FromMilliseconds(isDifference ? difference : whole), isDifference, isOwn: true);
        return isDifference;
    });

    /// <summary>A program asks for the size of a batch before the step in which it uses it.</summary>
    [Fact]
    public void A_slow_worker_takes_the_same_small_batches_if_it_does_so_only_now_and_then()
    {
        var pace = new Pace();
        TimeSpan now = TimeSpan.Zero;
        int size = 32;
        for (int step = 0; step < 200; step++)
        {
            int next = pace.BatchSize(32, step / 5 % 2 == 0 ? [] : [Step]);
            if (next < 32)
                Assert.InRange(next, 7, 11);
            size = next;
            pace.Stepped(now);
            now += 4 * Step * size / 32;
        }
    }

    /// <summary>Returns the pace of a worker that has trained for a second.</summary>
    private static Pace Trained(int megabytes = 45)
    {
        var pace = new Pace { ModelBytes = megabytes * 1_000_000L };
        for (int step = 0; step < 10; step++)
            pace.Stepped(step * Step);
        return pace;
    }
}
