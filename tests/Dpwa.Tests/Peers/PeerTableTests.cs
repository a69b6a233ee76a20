using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Tests.Peers;

/// <summary>
/// Tests the selection of peers. Scores are between 10 and 1000, and a peer with a lower one is drawn less often. Failed peers back off
/// and recover.
/// </summary>
public class PeerTableTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2.5);
    private static readonly GossipRule Selector = new RandomRule();

    private static PeerTable Table(int nodes, int seed = 1) =>
        new(
            new Membership(Enumerable.Range(0, nodes).Select(i => new DpwaNode($"w{i}", "host", 1 + i))),
            MessageHeader.IdOf("w0"),
            new Random(seed));

    private static PeerRecord Record(PeerTable table, string name) => table.Record(MessageHeader.IdOf(name))!;

    private static Failure TimedOut => new(FailureKind.TimedOut, "late");

    private static TimeSpan Seconds(double seconds) => TimeSpan.FromSeconds(seconds);

    /// <summary>
    /// A peer that sends requests but cannot be reached keeps failing, no matter how often it is heard of.
    /// </summary>
    [Fact]
    public void The_last_failure_of_a_peer_is_reported_until_it_succeeds()
    {
        PeerTable table = Table(2);
        PeerRecord record = Record(table, "w1");
        Assert.Equal((FailureKind.None, 0L), LastFailure());
        for (ulong life = 1; life <= 3; life++)
        {
            record.Failed(TimeSpan.Zero, new(FailureKind.Unreachable, "down"), TimeSpan.Zero, table.Random);
            record.MessageReceived(TimeSpan.Zero, life);
        }

        Assert.Equal((FailureKind.Unreachable, 3L), LastFailure());
        record.Succeeded(TimeSpan.Zero);
        Assert.Equal((FailureKind.None, 0L), LastFailure());

        (FailureKind, long) LastFailure() =>
            (table.Statuses(TimeSpan.Zero)[0].LastFailure, table.Statuses(TimeSpan.Zero)[0].FailuresInARow);
    }

    /// <summary>A simulation of 10,000 workers has a record for each pair that has met.</summary>
    [Fact]
    public void A_record_of_a_peer_that_works_is_small()
    {
        long before = GC.GetAllocatedBytesForCurrentThread();
        var record = new PeerRecord(1);
        record.MessageReceived(TimeSpan.Zero, incarnation: 1);
        record.Estimate.Answered(TimeSpan.Zero);
        record.Succeeded(TimeSpan.Zero);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 1, 176);
    }

    /// <summary>docs/cli.md names these limits.</summary>
    [Fact]
    public void A_score_falls_with_failures_from_1000_to_10_and_recovers_with_time()
    {
        PeerRecord record = Record(Table(2), "w1");
        Assert.Equal(1000, record.Health.Score(TimeSpan.Zero));
        for (int i = 0; i < 20; i++)
            record.Failed(TimeSpan.Zero, TimedOut, Timeout, new Random(1));
        Assert.Equal(10, record.Health.Score(TimeSpan.Zero), 6);
        Assert.Equal(1000 - 990.0 / 2, record.Health.Score(Seconds(30)), 6);
    }

    [Fact]
    public void A_peer_is_never_given_up_for_good()
    {
        PeerTable table = Table(3);
        PeerRecord bad = Record(table, "w1");
        for (int i = 0; i < 50; i++)
            bad.Failed(TimeSpan.Zero, TimedOut, Timeout, table.Random);
        int drawn = 0;
        for (ulong exchange = 1; exchange <= 1000; exchange++)
            drawn += table.Draw(Selector, Seconds(600), exchange, 0, out _) == bad ? 1 : 0;

        // A fully recovered peer is drawn as often as the other one: 500 times, ± 6 standard deviations.
        Assert.InRange(drawn, 400, 600);
    }

    [Fact]
    public void A_peer_that_starts_or_restarts_is_asked_at_once()
    {
        PeerTable table = Table(2);
        PeerRecord late = Record(table, "w1");
        for (int i = 0; i < 10; i++)
            late.Failed(TimeSpan.Zero, new(FailureKind.Unreachable, "not started"), TimeSpan.Zero, table.Random);
        late.MessageReceived(Seconds(1), incarnation: 5);
        Assert.True(late.Health.IsAvailable(Seconds(1)));
        Assert.Equal(1000, late.Health.Score(Seconds(1)));

        late.Failed(Seconds(2), TimedOut, Timeout, table.Random);
        late.MessageReceived(Seconds(2), incarnation: 5);
        Assert.False(late.Health.IsAvailable(Seconds(2)));

        // A new incarnation ends the back-off only as often as a failing peer would be retried anyway. Otherwise, a
        // peer could bypass it by claiming a new incarnation with each request.
        late.MessageReceived(Seconds(2), incarnation: 6);
        Assert.False(late.Health.IsAvailable(Seconds(2)));
        late.Failed(Seconds(31), TimedOut, Timeout, table.Random);
        late.MessageReceived(Seconds(31), incarnation: 7);
        Assert.True(late.Health.IsAvailable(Seconds(31)));
    }

    /// <summary>
    /// Peers that have not failed are drawn by a closed form of the selection rule. It must select the other peer as often as
    /// the rule itself.
    /// </summary>
    [Fact]
    public void Peers_that_work_are_drawn_as_often_as_the_rule_says()
    {
        const int nodes = 6, draws = 60_000;
        PeerTable table = Table(nodes, seed: 5);
        PeerRecord weaker = Record(table, "w1");
        for (int i = 0; i < 3; i++)
            weaker.Failed(TimeSpan.Zero, new(FailureKind.Busy, "busy"), TimeSpan.Zero, table.Random);
        TimeSpan now = Seconds(2);
        double score = weaker.Health.Score(now);
        int byTable = 0, byRule = 0;
        var random = new Random(6);
        for (ulong exchange = 1; exchange <= draws; exchange++)
        {
            table.Prepare(now, exchange);
            byTable += table.DrawByScore()?.Name == "w1" ? 1 : 0;
            double own = score + 10 + 990 * random.NextDouble();
            double others = Enumerable.Range(0, nodes - 2).Max(_ => 1000 + 10 + 990 * random.NextDouble());
            byRule += own > others ? 1 : 0;
        }

        double deviation = Math.Sqrt(2.0 * byRule);
        Assert.InRange(byTable, byRule - 6 * deviation, byRule + 6 * deviation);
        Assert.True(byRule > 1000, "the test says little: the weaker peer is hardly ever drawn");
    }

    [Fact]
    public void The_few_available_peers_among_a_thousand_are_drawn_equally_often()
    {
        PeerTable table = Table(1000);
        for (int i = 5; i < 1000; i++)
            Record(table, $"w{i}").Failed(TimeSpan.Zero, TimedOut, Timeout, table.Random);
        table.Prepare(Seconds(1), exchange: 1);
        Assert.All(Enumerable.Range(0, 2000).CountBy(_ => table.DrawByScore()!.Name), drawn => Assert.InRange(drawn.Value, 400, 600));
    }
}
