using Dpwa.Transport.Streams;

namespace Dpwa.Tests.Transport.Streams;

/// <summary>Tests the budget of a worker that wants to send 10 kB in each step, on a link that changes.</summary>
public class SendingRateTests
{
    private const int Wanted = 10_000, Steps = 300;

    private readonly SendingRate _rate = new();
    private TimeSpan _now, _receiptAt;
    private long _queued;

    [Theory]
    [InlineData(100, 0.2)]
    [InlineData(100, 0.15)]
    [InlineData(100, 1)]
    [InlineData(2, 0.02)]
    public void A_longer_round_trip_on_an_idle_link_does_not_lower_the_budget(int stepMilliseconds, double roundTrip)
    {
        Run(stepMilliseconds, bytesPerSecond: 1e8, roundTrip: 0.001);
        Run(stepMilliseconds, bytesPerSecond: 1e8, roundTrip);
        Assert.InRange(Run(stepMilliseconds, bytesPerSecond: 1e8, roundTrip), 0.9 * Wanted, Wanted);
    }

    [Theory]
    [InlineData(1e8)]
    [InlineData(1e5)]
    public void The_budget_follows_a_link_that_becomes_slow_and_fast_again(double fast)
    {
        Run(100, fast, roundTrip: 0.004);
        Run(100, bytesPerSecond: 2e4, roundTrip: 0.004);

        Assert.InRange(Run(100, bytesPerSecond: 2e4, roundTrip: 0.004), 1600, 2050);
        Assert.InRange(_rate.Backlog(_now, _queued), 0, 0.5);
        Assert.InRange(Run(100, fast, roundTrip: 0.004), 0.8 * Wanted, Wanted);
    }

    [Fact]
    public void A_slow_first_batch_does_not_lengthen_the_queue()
    {
        _rate.Sent(50, _now);
        _rate.Delivered(_now += TimeSpan.FromSeconds(2));

        Run(100, bytesPerSecond: 2e4, roundTrip: 0.004);

        Assert.InRange(_rate.Backlog(_now, _queued), 0, 0.5);
    }

    /// <summary>Returns the mean bytes of a step.</summary>
    private double Run(int stepMilliseconds, double bytesPerSecond, double roundTrip)
    {
        long total = 0;
        for (int tick = 0; tick < Steps * stepMilliseconds; tick++, _now += TimeSpan.FromMilliseconds(1))
        {
            if (_now >= _receiptAt)
                _rate.Delivered(_now);
            if (tick % stepMilliseconds == 0)
            {
                long bytes = (long)Math.Clamp(_rate.Budget(_now, _queued, TimeSpan.FromMilliseconds(stepMilliseconds)), 50, Wanted);
                _queued += bytes;
                total += bytes;
            }

            if (_rate.IsBusy || _queued == 0)
                continue;
            _rate.Sent(_queued, _now);
            _receiptAt = _now + TimeSpan.FromSeconds(roundTrip + _queued / bytesPerSecond);
            _queued = 0;
        }

        return (double)total / Steps;
    }
}
