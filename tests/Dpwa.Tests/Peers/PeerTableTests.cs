using Dpwa.Methods;
using Dpwa.Peers;

namespace Dpwa.Tests.Peers;

/// <summary>
/// Tests the selection of peers. Scores are between 10 and 1000, and a peer with a lower one is drawn less often. Failed peers back off
/// and recover.
/// </summary>
public class PeerTableTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2.5);
    private static readonly GossipRule Selector = new RandomRule();

    private static PeerTable Table(int workers, int seed = 1) =>
        new(
            new PeerList(Enumerable.Range(0, workers).Select(i => new WorkerAddress($"w{i}", "host", 1 + i))),
            NameHash.Of("w0"),
            new Random(seed));

    private static PeerRecord Record(PeerTable table, string name) => table.Record(NameHash.Of(name))!;

    private static PeerStatus Status(PeerRecord peer, TimeSpan now) => peer.StatusAs(new("w1", "host", 1), now);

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
            record.Failed(TimeSpan.Zero, new(FailureKind.Unreachable, "down"), TimeSpan.Zero, table.NextRandom());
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
    public void A_healthy_peers_record_is_small()
    {
        long before = GC.GetAllocatedBytesForCurrentThread();
        var record = new PeerRecord(1);
        record.MessageReceived(TimeSpan.Zero, incarnation: 1);
        record.Answered(TimeSpan.Zero, TimeSpan.Zero, isOnOwnConnection: true);
        record.Succeeded(TimeSpan.Zero);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 1, 208);
    }

    /// <summary>docs/reference/cli.md names these limits.</summary>
    [Fact]
    public void A_score_falls_with_failures_from_1000_to_10_and_recovers_with_time()
    {
        PeerRecord record = Record(Table(2), "w1");
        Assert.Equal(1000, Status(record, TimeSpan.Zero).Score);
        for (int i = 0; i < 20; i++)
            record.Failed(TimeSpan.Zero, TimedOut, Timeout, jitter: 0.5);
        Assert.Equal(10, Status(record, TimeSpan.Zero).Score, 6);
        Assert.Equal(1000 - 990.0 / 2, Status(record, Seconds(30)).Score, 6);
    }

    [Fact]
    public void A_failing_peer_is_always_retried()
    {
        PeerTable table = Table(3);
        PeerRecord bad = Record(table, "w1");
        for (int i = 0; i < 50; i++)
            bad.Failed(TimeSpan.Zero, TimedOut, Timeout, table.NextRandom());
        int drawn = 0;
        for (ulong exchange = 1; exchange <= 1000; exchange++)
            drawn += table.Draw(Selector, Seconds(600), exchange, 0, out _) == bad ? 1 : 0;

        // A fully recovered peer is drawn as often as the other one: 500 times, ± 6 standard deviations.
        Assert.InRange(drawn, 400, 600);
    }

    [Fact]
    public void A_peer_that_starts_or_restarts_is_contacted_at_once()
    {
        PeerTable table = Table(2);
        PeerRecord late = Record(table, "w1");
        for (int i = 0; i < 10; i++)
            late.Failed(TimeSpan.Zero, new(FailureKind.Unreachable, "not started"), TimeSpan.Zero, table.NextRandom());
        late.MessageReceived(Seconds(1), incarnation: 5);
        Assert.NotNull(late.ScoreIfAvailable(Seconds(1)));
        Assert.Equal(1000, Status(late, Seconds(1)).Score);

        late.Failed(Seconds(2), TimedOut, Timeout, table.NextRandom());
        late.MessageReceived(Seconds(2), incarnation: 5);
        Assert.Null(late.ScoreIfAvailable(Seconds(2)));

        late.MessageReceived(Seconds(2), incarnation: 6);
        Assert.NotNull(late.ScoreIfAvailable(Seconds(2)));
    }

    /// <summary>
    /// Peers that have not failed are drawn by a closed form of the selection rule. It must select the other peer as often as
    /// the rule itself.
    /// </summary>
    [Fact]
    public void Healthy_peers_are_sampled_as_often_as_the_rule_specifies()
    {
        const int workers = 6, draws = 60_000;
        PeerTable table = Table(workers, seed: 5);
        PeerRecord weaker = Record(table, "w1");
        for (int i = 0; i < 3; i++)
            weaker.Failed(TimeSpan.Zero, new(FailureKind.Busy, "busy"), TimeSpan.Zero, table.NextRandom());
        TimeSpan now = Seconds(2);
        double score = Status(weaker, now).Score;
        int byTable = 0, byRule = 0;
        var random = new Random(6);
        for (ulong exchange = 1; exchange <= draws; exchange++)
        {
            table.Prepare(now, exchange);
            byTable += table.DrawByScore()?.Name == "w1" ? 1 : 0;
            double own = score + 10 + 990 * random.NextDouble();
            double others = Enumerable.Range(0, workers - 2).Max(_ => 1000 + 10 + 990 * random.NextDouble());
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
            Record(table, $"w{i}").Failed(TimeSpan.Zero, TimedOut, Timeout, table.NextRandom());
        table.Prepare(Seconds(1), exchange: 1);
        Assert.All(Enumerable.Range(0, 2000).CountBy(_ => table.DrawByScore()!.Name), drawn => Assert.InRange(drawn.Value, 400, 600));
    }
}
