using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;

namespace Dpwa.Tests.Simulation;

/// <summary>Tests the simulated network, and how workers behave in it.</summary>
public class VirtualNetworkTests
{
    private static readonly DpwaOptions Pair = GossipMethods.Options("dpwa").Workers(2);

    [Fact]
    public void Messages_of_a_connection_arrive_in_order_despite_varying_latencies()
    {
        // A message that overtakes another one would be unexpected, and end the connection.
        VirtualCluster cluster = Cluster(new() { Latency = Distribution.LogNormal(0.001, 2) });
        for (int step = 0; step < 200; step++)
        {
            cluster.UpdateSend(1, 1);
            cluster.UpdateSend(0, 1);
            Assert.Equal(UpdateOutcome.Averaged, cluster.UpdateWait(0, 1).Outcome);
        }

        Assert.Equal(0, cluster[0].Worker.Endpoint.Peers.Statuses(cluster.Now)[0].Failures);
    }

    [Theory]
    [InlineData(2)]
    [InlineData(10)]
    public void A_transfer_is_limited_by_the_bandwidth_and_does_not_time_out_while_it_progresses(int milliseconds)
    {
        // Ten seconds are four timeouts, so the exchange succeeds only if the worker sees progress.
        const int values = 1_000_000;
        VirtualCluster cluster = Cluster(
            new() { BytesPerSecond = values * sizeof(float) / (double)milliseconds }, values);
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        UpdateResult result = cluster.UpdateWait(0, 1);
        Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
        Assert.InRange(result.Waited.TotalSeconds, milliseconds, milliseconds + 0.1);
    }

    [Fact]
    public void Concurrent_downloads_share_the_link_of_the_sender()
    {
        // Only the first worker has published, so all others fetch from it. Its link transfers one model per second.
        const int values = 1_000_000;
        var network = new VirtualNetworkSettings { BytesPerSecond = values * sizeof(float) };
        var cluster = new VirtualCluster(GossipMethods.Options("dpwa").Workers(4), ParameterLayout.Flat(values), seed: 1, network);
        cluster.UpdateSend(0, 1);
        var done = new List<TimeSpan>();
        for (int i = 1; i < 4; i++)
        {
            cluster.Model(i).Values()[0] = float.NaN;
            cluster.UpdateSend(i, 1);
            cluster.UpdateWait(i, 1, result =>
            {
                Assert.Equal("w1", result.Peer);
                done.Add(cluster.Now);
            });
        }

        cluster.Run(TimeSpan.FromSeconds(20));
        Assert.Equal(3, done.Count);
        Assert.All(done, time => Assert.InRange(time, TimeSpan.FromSeconds(2.5), TimeSpan.FromSeconds(3.1)));
    }

    [Fact]
    public void Exchanges_take_as_long_as_the_slower_link_of_the_two()
    {
        const int values = 100_000;
        const int workers = 12;
        const int seed = 3;
        var rates = Distribution.LogNormal(values * sizeof(float), 1);
        double[] takes = [.. VirtualNetwork.Rates(rates, workers, seed).Select(rate => values * sizeof(float) / rate)];
        Assert.True(takes.Max() > 3 * takes.Min(), $"from {takes.Min()} to {takes.Max()} s");
        DpwaOptions options = new DpwaOptions { Method = "dpwa", Timeout = TimeSpan.FromSeconds(60) }.Workers(workers);
        for (int i = 1; i < workers; i++)
        {
            // Only the first worker has published.
            var cluster = new VirtualCluster(
                options, ParameterLayout.Flat(values), seed, new VirtualNetworkSettings { BytesPerSecond = rates });
            cluster.UpdateSend(0, 1);
            cluster.Model(i).Values()[0] = float.NaN;
            cluster.UpdateSend(i, 1);
            UpdateResult result = cluster.UpdateWait(i, 1);
            Assert.Equal("w1", result.Peer);
            Assert.Equal(Math.Max(takes[0], takes[i]), result.Waited.TotalSeconds, 0.1);
        }
    }

    [Fact]
    public void Bandwidths_follow_their_distribution_and_depend_on_the_seed()
    {
        double[] uniform = Rates(Distribution.Uniform(2, 4));
        Assert.True(uniform.Min() >= 2 && uniform.Max() <= 4);
        Estimate.AgreesWith(3, uniform, sharpness: 0.05);
        Estimate.AgreesWith(Math.Log(8), [.. Rates(Distribution.LogNormal(8, 0.5)).Select(rate => Math.Log(rate))], sharpness: 0.05);
        Assert.All(Rates(7), rate => Assert.Equal(7, rate));
        Assert.Equal(uniform, Rates(Distribution.Uniform(2, 4)));
        Assert.NotEqual(uniform[0], VirtualNetwork.Rates(Distribution.Uniform(2, 4), 1, seed: 2)[0]);

        static double[] Rates(Distribution rates) => VirtualNetwork.Rates(rates, 1000, seed: 1);
    }

    [Fact]
    public void Invalid_bandwidths_and_distributions_are_rejected()
    {
        Assert.Throws<ArgumentOutOfRangeException>(() => VirtualNetwork.Rates(0, 1, seed: 1));
        Assert.Throws<ArgumentOutOfRangeException>(() => Distribution.Uniform(2, 1));
        Assert.Throws<ArgumentOutOfRangeException>(() => Distribution.LogNormal(1, 6));
    }

    [Fact]
    public void A_partition_causes_timeouts_until_it_ends()
    {
        VirtualCluster cluster = Cluster(new() { Partitions = [new(0, 0, TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(60))] });
        Assert.Equal(UpdateOutcome.Averaged, Step(cluster).Outcome);
        cluster.Run(TimeSpan.FromSeconds(6));
        UpdateResult within = Step(cluster);
        Assert.Equal(UpdateOutcome.TimedOut, within.Outcome);

        // Because the connection was idle, the worker retries once on a new one.
        Assert.InRange(within.Waited, Pair.Timeout, 2 * Pair.Timeout);
        cluster.Run(TimeSpan.FromSeconds(120));

        // The worker first connects to the peer again in the background.
        Step(cluster);
        cluster.Run(TimeSpan.FromSeconds(1));
        Assert.Equal(UpdateOutcome.Averaged, Step(cluster).Outcome);
    }

    [Fact]
    public void A_pair_that_fails_in_a_round_is_refused_and_its_open_connection_breaks()
    {
        VirtualCluster cluster = Cluster(new() { FailureRate = 0.3 });
        var failed = new List<bool>();
        for (int round = 0; round < 400; round++)
        {
            failed.Add(Step(cluster).Outcome != UpdateOutcome.Averaged);
            cluster.Run(TimeSpan.FromSeconds(round + 1) - cluster.Now);
        }

        // The peer is not asked again during its back-off, so slightly more steps fail than the failure rate says.
        Assert.InRange(failed.Count(f => f) / 400.0, 0.22, 0.5);
        Assert.True(cluster.Now < TimeSpan.FromSeconds(401), "nobody waits for a time-out");
    }

    [Fact]
    public void Which_pairs_fail_depends_on_the_seed_the_pair_and_the_round_alone()
    {
        bool[] first = Failed(seed: 1, round: 0);
        Assert.InRange(first.Count(f => f), 30, 100);
        Assert.Equal(first, Failed(seed: 1, round: 0));
        Assert.Equal(first, Failed(seed: 1, round: 0.99));
        Assert.NotEqual(first, Failed(seed: 1, round: 1));
        Assert.NotEqual(first, Failed(seed: 2, round: 0));

        // Neither the direction of a pair nor other random draws in between may change the result.
        static bool[] Failed(int seed, double round)
        {
            var network = new VirtualNetwork(
                new() { FailureRate = 0.1, Latency = Distribution.LogNormal(1, 1) }, 36, seed);
            var failed = new List<bool>();
            for (int a = 0; a < 36; a++)
            {
                for (int b = 0; b < a; b++)
                {
                    failed.Add(network.HasFailed(a, b, TimeSpan.FromSeconds(round)));
                    network.Latency();
                    Assert.Equal(failed[^1], network.HasFailed(b, a, TimeSpan.FromSeconds(round)));
                }
            }

            return [.. failed];
        }
    }

    [Fact]
    public void Failures_are_the_same_for_the_same_seed()
    {
        var settings = new VirtualNetworkSettings { FailureRate = 0.1 };
        Assert.Equal(Failures(settings, seed: 1), Failures(settings, seed: 1));
        Assert.NotEqual(Failures(settings, seed: 1), Failures(settings, seed: 2));

        static string Failures(VirtualNetworkSettings settings, int seed)
        {
            VirtualCluster cluster = new(Pair, ParameterLayout.Flat(4), seed, settings);
            var outcomes = new List<UpdateOutcome>();
            for (int round = 0; round < 50; round++)
            {
                outcomes.Add(Step(cluster).Outcome);
                cluster.Run(TimeSpan.FromSeconds(round + 1) - cluster.Now);
            }

            return string.Join(' ', outcomes);
        }
    }

    [Fact]
    public void A_lost_message_costs_a_timeout()
    {
        VirtualCluster cluster = Cluster(new() { MessageLoss = 1 });
        UpdateResult result = Step(cluster);
        Assert.NotEqual(UpdateOutcome.Averaged, result.Outcome);
        Assert.True(result.Waited > 0.9 * Pair.Timeout, $"waited {result.Waited}");
    }

    [Fact]
    public void Simultaneous_events_run_in_the_order_of_their_phases()
    {
        VirtualCluster cluster = Cluster(new());
        var order = new List<EventPhase>();
        foreach (EventPhase phase in new[] { EventPhase.Send, EventPhase.Between, EventPhase.Wait, EventPhase.Network })
            cluster.At(TimeSpan.FromSeconds(1), phase, () => order.Add(phase));
        cluster.Run(TimeSpan.FromSeconds(2));
        Assert.Equal([EventPhase.Network, EventPhase.Wait, EventPhase.Between, EventPhase.Send], order);
    }

    [Fact]
    public void Latencies_follow_their_distribution()
    {
        foreach ((Distribution latency, double least, double mean) in new[]
        {
            (Distribution.Uniform(0.002, 0.004), 2.0, 3.0),
            (Distribution.LogNormal(0.002, 0.5), 0.0, 2 * Math.Exp(0.125)),
        })
        {
            var waits = new List<double>();
            VirtualCluster cluster = Cluster(new() { Latency = latency });
            for (int i = 0; i < 500; i++)
            {
                // On an open connection, an exchange takes two messages. The server is free again only when it knows
                // that its response has been sent.
                UpdateResult result = Step(cluster);
                cluster.Run(TimeSpan.FromMilliseconds(100));
                if (i > 0)
                    waits.Add(result.Waited.TotalMilliseconds / 2);
            }

            Assert.True(waits.Min() >= least);
            Estimate.AgreesWith(mean, waits);
            Assert.Equal(mean, 1e3 * latency.Mean, 0.001);
        }
    }

    private static VirtualCluster Cluster(VirtualNetworkSettings network, int values = 4) =>
        new(Pair, ParameterLayout.Flat(values), seed: 1, network);

    private static UpdateResult Step(VirtualCluster cluster)
    {
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        UpdateResult result = cluster.UpdateWait(0, 1);
        cluster.UpdateWait(1, 1);
        return result;
    }
}
