using CsCheck;
using Dpwa.Peers;

namespace Dpwa.Tests.Peers;

/// <summary>
/// Tests how long a worker waits for a peer, whatever that peer has done before. <see cref="Exchange.AdaptiveTimeTests"/>
/// tests typical peers.
/// </summary>
public class LinkEstimateTests
{
    [Fact]
    public void A_worker_waits_for_at_least_a_second_and_at_most_the_timeout() =>
        Gen.Select(
                Gen.Select(Gen.Int[0, 2], Gen.Double[-6, 5], Gen.Long[1, 1L << 40]).Array[0, 60],
                Gen.Double[0.001, 86_400],
                Gen.Double[0.001, 1000])
            .Sample((history, limit, next) =>
            {
                (TimeSpan bound, TimeSpan time) = (TimeSpan.FromSeconds(limit), TimeSpan.FromSeconds(next));
                var pace = new LinkEstimate();
                foreach ((int kind, double power, long bytes) in history)
                {
                    if (kind == 0)
                        pace.Answered(TimeSpan.FromSeconds(Math.Pow(10, power)));
                    else if (kind == 1)
                        pace.Moved(bytes, TimeSpan.FromSeconds(Math.Pow(10, power)));
                    else
                        pace.TimedOut(bound);
                }

                Assert.InRange(pace.ResponseTimeout(bound), bound.TotalSeconds < 1 ? bound : TimeSpan.FromSeconds(1), bound);

                pace.Answered(time);
                Assert.InRange(pace.ResponseTimeout(TimeSpan.MaxValue), time, TimeSpan.MaxValue);
            });
}
