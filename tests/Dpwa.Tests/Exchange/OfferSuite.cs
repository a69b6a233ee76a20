using Dpwa.Network;

namespace Dpwa.Tests.Exchange;

/// <summary>Tests push-sum and gossip averaging independently of the transport.</summary>
public abstract class OfferSuite
{
    private const int Limit = 60_000;
    private const int Length = 300_001;

    protected abstract ITestCluster Cluster(int nodes, DpwaOptions options, int length);

    private static DpwaOptions Options(ExchangeKind kind) => new()
    {
        Method = "dpwa",
        Timeout = TimeSpan.FromSeconds(20),
        Seed = 1,
        Exchange = kind,
        Rule = new InOrderRule(),
        Codec = PayloadCodec.Float32,
    };

    [Fact(Timeout = Limit)]
    public async Task In_a_push_sum_the_factor_is_the_senders_share_of_the_weight()
    {
        await using ITestCluster cluster = await Introduced(Options(ExchangeKind.PushSum));
        cluster.Send(0);
        UpdateResult result = await Incoming(cluster, 1);

        // Both workers had the same weight w. The receiver gets w/2, which is a third of its new weight.
        Assert.Equal(1.0 / 3, result.Factor, 12);
        Assert.All(cluster.Values(1), v => Assert.Equal(2f / 3, v, 1e-6f));
        Assert.All(cluster.Values(0), v => Assert.Equal(0f, v));

        // Now w1 has w/2 and w2 has 3w/2, of which it sends half.
        cluster.Send(1);
        Assert.Equal(0.75 / (0.75 + 0.5), (await Incoming(cluster, 0)).Factor, 12);
        await cluster.NothingIsLeased();
    }

    [Fact(Timeout = Limit)]
    public async Task Gossip_averaging_moves_both_half_way_and_what_was_trained_meanwhile_is_kept()
    {
        await using ITestCluster cluster = await Introduced(Options(ExchangeKind.Swap));
        cluster.Send(0);
        while (cluster.Peers(0)[0].Exchanges == 0)
        {
            cluster.Pass(TimeSpan.FromMilliseconds(10));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }

        Train(cluster, 0, 8);
        UpdateResult asker = await Averaged(cluster, 0);
        Train(cluster, 1, 4);
        UpdateResult asked = await Incoming(cluster, 1);

        Assert.Equal(("w2", 0.5, null), (asker.Peer, asker.Factor, asker.Incoming));
        Assert.Equal((UpdateOutcome.Averaged, "w1", 0.5), (asked.Outcome, asked.Peer, asked.Factor));
        Assert.All(cluster.Values(0), v => Assert.Equal(8.5f, v));
        Assert.All(cluster.Values(1), v => Assert.Equal(4.5f, v));
        await cluster.NothingIsLeased();
    }

    /// <summary>
    /// The trainer of w2 hangs, evaluates or has finished. Its shared state still takes part in exchanges, and does not
    /// pull others back to an old model.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task A_worker_whose_trainer_is_silent_exchanges_what_it_got_from_others()
    {
        await using ITestCluster cluster = await Introduced(Options(ExchangeKind.Swap));
        cluster.Send(0);
        await Averaged(cluster, 0);
        Assert.Equal(0.5f, cluster.Values(0)[0]);
        Train(cluster, 0, 1);
        await cluster.Wait(0);

        // The shared state of w2 is now 0.5, not its initial value of 1.
        cluster.Send(0);
        await Averaged(cluster, 0);
        Assert.All(cluster.Values(0), v => Assert.Equal(1f, v));
        await Incoming(cluster, 1);
        Assert.All(cluster.Values(1), v => Assert.Equal(1f, v));
        await cluster.NothingIsLeased();
    }

    /// <summary>
    /// All workers make offers at once, in any order. Their models stay in the expected range and converge.
    /// </summary>
    [Theory(Timeout = Limit)]
    [InlineData(ExchangeKind.PushSum)]
    [InlineData(ExchangeKind.Swap)]
    public async Task All_nodes_together_reach_agreement(ExchangeKind kind)
    {
        await using ITestCluster cluster = Cluster(5, Options(kind) with { Rule = null }, 64);
        float[] values = [0, 1, 2, 3, 4];
        while (values.Max() - values.Min() > 1e-2)
        {
            for (int i = 0; i < 5; i++)
                cluster.Send(i);

            // Offers arrive while a worker would train.
            cluster.Pass(TimeSpan.FromMilliseconds(200));
            await Task.Delay(1, TestContext.Current.CancellationToken);
            await WaitAll();
            values = [.. Enumerable.Range(0, 5).Select(i => cluster.Values(i)[0])];
            // In gossip averaging, a difference that is applied late may overshoot the range of the initial values.
            Assert.All(values, v => Assert.InRange(v, kind == ExchangeKind.Swap ? -4 : 0, kind == ExchangeKind.Swap ? 8 : 4));
        }

        if (kind == ExchangeKind.Swap)
            Assert.InRange(values.Average(), 0.5, 3.5);

        // The last offers stay leased until they are averaged, so the nodes keep calling UpdateWait.
        cluster.Pass(TimeSpan.FromSeconds(1));
        await WaitAll();
        Task check = cluster.NothingIsLeased();
        while (!check.IsCompleted)
        {
            await WaitAll();
            await Task.Delay(5, TestContext.Current.CancellationToken);
        }

        await check;

        Task WaitAll() => Task.WhenAll(Enumerable.Range(0, 5).Select(i => cluster.Wait(i)));
    }

    /// <summary>Creates two workers. w2 has published, so it knows the model, and no exchange is in progress.</summary>
    private async Task<ITestCluster> Introduced(DpwaOptions options)
    {
        // Keep w1 down while w2 publishes, so that they exchange nothing.
        ITestCluster cluster = Cluster(2, options, Length);
        cluster.Kill(0);
        cluster.Send(1);
        while (cluster.Peers(1)[0].Failures == 0)
        {
            cluster.Pass(TimeSpan.FromMilliseconds(10));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }

        await cluster.Wait(1);
        await cluster.Restart(0);
        cluster.Pass(TimeSpan.FromMinutes(1));
        return cluster;
    }

    private static void Train(ITestCluster cluster, int node, float step) =>
        cluster.SetValues(node, [.. cluster.Values(node).Select(v => v + step)]);

    /// <summary>
    /// Calls <c>UpdateWait</c>, as a training loop does, until the worker's own exchange has been averaged.
    /// </summary>
    private static async Task<UpdateResult> Averaged(ITestCluster cluster, int node)
    {
        while (true)
        {
            UpdateResult result = await cluster.Wait(node);
            if (result.Outcome == UpdateOutcome.Averaged)
                return result;

            // The peer may still be processing the previous exchange. Then no new one starts, or the peer is busy.
            bool isBusy = result.Outcome == UpdateOutcome.NoPeer && result.Reason!.Contains("is busy", StringComparison.Ordinal);
            Assert.True(isBusy || result.Outcome is UpdateOutcome.InProgress or UpdateOutcome.Skipped, result.Reason);
            if (result.Outcome != UpdateOutcome.InProgress)
                cluster.Send(node);
            cluster.Pass(TimeSpan.FromMilliseconds(10));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }
    }

    /// <summary>Calls <c>UpdateWait</c>, as a training loop does, until a peer's offer has been averaged.</summary>
    private static async Task<UpdateResult> Incoming(ITestCluster cluster, int node)
    {
        while (true)
        {
            UpdateResult result = await cluster.Wait(node);
            if (result.Incoming is not null)
                return result;
            cluster.Pass(TimeSpan.FromMilliseconds(10));
            await Task.Delay(1, TestContext.Current.CancellationToken);
        }
    }
}

public class OffersOverTcpTests : OfferSuite
{
    protected override ITestCluster Cluster(int nodes, DpwaOptions options, int length) =>
        new RealCluster(
            nodes, options with { Transport = TransportChoice.Tcp }, (name, own) => new SocketHost(own, name), "127.0.0.1", length);
}

public class OffersThroughSharedMemoryTests : OfferSuite
{
    public OffersThroughSharedMemoryTests() => Assert.SkipUnless(OperatingSystem.IsLinux(), "Shared memory is Linux's.");

    protected override ITestCluster Cluster(int nodes, DpwaOptions options, int length) =>
        new RealCluster(
            nodes,
            options with { Transport = options.Exchange == ExchangeKind.Swap ? TransportChoice.SharedMemory : TransportChoice.Auto },
            (name, own) => new SocketHost(own, name),
            "127.0.0.1",
            length);
}

public class OffersOnVirtualTimeTests : OfferSuite
{
    protected override ITestCluster Cluster(int nodes, DpwaOptions options, int length) => new SimulatedCluster(nodes, options, length);
}
