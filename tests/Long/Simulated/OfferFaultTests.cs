using Dpwa.Hosting;
using Dpwa.Simulation.Machines;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>
/// Tests the gossip averaging of a few workers that do not train, so that their models show each exchange. The random
/// clusters of <see cref="Dpwa.Tests.Faults.RandomCluster"/> have all kinds of faults.
/// </summary>
public class OfferFaultTests
{
    private const int Workers = 6;
    private static readonly TimeSpan Step = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Kills one of two workers at different moments of an exchange. The other one must stay where it was or move
    /// exactly half-way.
    /// </summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_swap_is_atomic_for_the_survivor_if_its_peer_dies(int victim)
    {
        HashSet<float> seen = [];
        for (double at = 0; at < 12; at += 0.25)
        {
            VirtualCluster cluster = Pair();
            cluster.UpdateSend(0, 1);
            cluster.Run(TimeSpan.FromMilliseconds(1.5));
            cluster.UpdateSend(1, 1);
            cluster.Run(TimeSpan.FromMilliseconds(at));
            cluster.Kill(victim);
            cluster.Run(Step);
            int survivor = 1 - victim;
            cluster.UpdateWait(survivor, 1);
            float[] values = cluster.Model(survivor).Values().ToArray();
            Assert.True(values.All(v => v == survivor) || values.All(v => v == 0.5f), $"at {at} ms: {string.Join(' ', values)}");
            seen.Add(values[0]);
            Assert.False(cluster[survivor].Worker.Model!.Parts.Replica.Newest!.IsLeased);
        }

        Assert.Equal(2, seen.Count);
    }

    [Fact]
    public void Two_workers_that_swap_agree_at_once()
    {
        VirtualCluster cluster = Pair();
        cluster.UpdateSend(0, 1);
        cluster.Run(TimeSpan.FromMilliseconds(1.5));
        cluster.UpdateSend(1, 1);
        cluster.Run(Step);
        UpdateResult a = cluster.UpdateWait(0, 1), b = cluster.UpdateWait(1, 1);
        Assert.Equal((UpdateOutcome.Averaged, UpdateOutcome.Averaged), (a.Outcome, b.Outcome));
        Assert.Equal((0.5f, 0.5f), (cluster.Model(0).Values()[0], cluster.Model(1).Values()[0]));
    }

    /// <summary>
    /// After all peers are removed in the middle of an exchange, no snapshot stays leased, and the worker exchanges again when they
    /// are back.
    /// </summary>
    [Fact]
    public void Peers_that_are_removed_in_the_middle_of_an_exchange_leave_nothing_behind()
    {
        for (int moment = 0; moment < 12; moment++)
        {
            VirtualCluster cluster = Cluster(seed: moment);
            Round(cluster);
            for (int i = 0; i < Workers; i++)
                cluster.UpdateSend(i, 1);
            cluster.Run(TimeSpan.FromMilliseconds(moment * 0.7));
            WorkerParts worker = cluster[0].Worker;
            for (int other = 1; other < Workers; other++)
                Assert.True(worker.Endpoint.RemovePeer($"w{other}"));
            cluster.Run(TimeSpan.FromMinutes(1));
            Assert.False(cluster[0].Worker.Model!.Parts.Replica.Newest!.IsLeased);
            cluster.UpdateWait(0, 1);

            for (int other = 1; other < Workers; other++)
                worker.Endpoint.AddPeer(new WorkerAddress($"w{other}", "virtual", 45_000 + other));
            cluster.UpdateSend(0, 1);
            cluster.Run(Step);
            Assert.Equal(1, cluster[0].Worker.Endpoint.Peers.Statuses(cluster.Now).Count(peer => peer.BytesSent > 0));
        }
    }

    private static VirtualCluster Pair()
    {
        var cluster = new VirtualCluster(
            GossipMethods.Options("ad-psgd") with
            {
                Workers = [new("a", "virtual", 1), new("b", "virtual", 2)],
                Timeout = TimeSpan.FromMilliseconds(200),
            },
            ParameterLayout.Flat(3),
            seed: 1);
        cluster.Model(1).Values().Fill(1);
        return cluster;
    }

    private static VirtualCluster Cluster(int seed)
    {
        var cluster = new VirtualCluster(
            new DpwaOptions
            {
                Method = "ad-psgd",
                Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
                Timeout = TimeSpan.FromMilliseconds(200),
            },
            ParameterLayout.Flat(3),
            seed);
        for (int i = 0; i < Workers; i++)
            cluster.Model(i).Values().Fill(i);
        return cluster;
    }

    private static void Round(VirtualCluster cluster)
    {
        for (int i = 0; i < Workers; i++)
            cluster.UpdateSend(i, 1);
        cluster.Run(Step);
        for (int i = 0; i < Workers; i++)
            cluster.UpdateWait(i, 1);
    }
}
