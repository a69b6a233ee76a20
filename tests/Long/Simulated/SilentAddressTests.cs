using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Simulation;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>
/// Tests two workers whose configuration lists many other addresses that never answer: machines without power, behind a
/// firewall that drops packets, or without a worker.
/// </summary>
public class SilentAddressTests
{
    private const int Steps = 600;
    private static readonly TimeSpan Training = TimeSpan.FromMilliseconds(50);

    public static TheoryData<string, int> Cases =>
        [.. GossipMethods.Names.SelectMany(method => new[] { (method, 14), (method, method is "sparse" or "gosgd" ? 60 : 100) })];

    /// <summary>Connections to the live peer must not be forgotten between two steps.</summary>
    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public void Steps_that_take_longer_than_a_timeout_continue_averaging(string method)
    {
        const int silent = 14, steps = 200;
        VirtualCluster cluster = Cluster(method, silent, power: TimeSpan.FromHours(10));
        int averaged = 0;
        for (int step = 0; step < steps; step++)
        {
            for (int i = 0; i < 2; i++)
                cluster.UpdateSend(i, 1);
            cluster.Run(TimeSpan.FromSeconds(10));
            for (int i = 0; i < 2; i++)
                averaged += cluster.UpdateWait(i, 1).Outcome == UpdateOutcome.Averaged ? 1 : 0;
        }

        Assert.InRange(averaged, 2 * steps * 8 / 10, 2 * steps);
    }

    [Theory]
    [MemberData(nameof(Cases))]
    public void Training_waits_one_timeout_in_total_and_keeps_averaging(string method, int silent)
    {
        // Far more than the steps take.
        var power = TimeSpan.FromMinutes(2);
        VirtualCluster cluster = Cluster(method, silent, power);
        var waited = new TimeSpan[2];
        int averaged = 0;
        for (int step = 0; step < Steps; step++)
        {
            for (int i = 0; i < 2; i++)
                cluster.UpdateSend(i, 1);
            cluster.Run(Training);
            for (int i = 0; i < 2; i++)
            {
                TimeSpan start = cluster.Now;
                bool isAverage = cluster.UpdateWait(i, 1).Outcome == UpdateOutcome.Averaged;
                waited[i] += cluster.Now - start;
                averaged += isAverage && step >= Steps / 2 ? 1 : 0;
            }
        }

        // Besides the timeout, steps wait for the responses of the live peer.
        Assert.All(waited, time => Assert.InRange(time, TimeSpan.Zero, new DpwaOptions().Timeout + TimeSpan.FromSeconds(1)));

        // Sparse gossip visits the only block of this model in every fourth step, and GoSGD in every second.
        int most = method switch { "sparse" => Steps / 4 + 1, "gosgd" => Steps / 2 + 1, _ => Steps };
        Assert.InRange(averaged, most * 9 / 10, most);

        // The power is back. The first worker to return only listens, but it must be found.
        Assert.InRange(cluster.Now, TimeSpan.Zero, power);
        cluster.Run(power - cluster.Now);
        cluster.UpdateSend(2, 1);
        for (
            int step = 0;
            cluster[0].Worker.Endpoint.Peers.Statuses(cluster.Now).Single(p => p.Name == "w2")
                is { Latency: null, LastFailure: not Dpwa.FailureKind.None };
            step++)
        {
            Assert.InRange(cluster.Now, power, power + TimeSpan.FromMinutes(10));
            cluster.UpdateSend(0, 1);
            cluster.Run(Training);
            cluster.UpdateWait(0, 1);
        }
    }

    /// <summary>A worker that had met a silent address once drew peers in each step until one was connected: half of the cluster.</summary>
    [Fact]
    public void In_a_large_cluster_a_step_connects_to_one_peer_and_meets_a_new_one()
    {
        const int workers = 500, steps = 200;
        DpwaOptions options = GossipMethods.Options("ad-psgd").Workers(workers);
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(1), seed: 1, new()
        {
            Partitions = [new NetworkPartition(First: 0, Last: 0, From: TimeSpan.Zero, To: TimeSpan.FromSeconds(1))],
        });
        for (int i = 0; i < workers; i++)
            cluster.UpdateSend(i, 1);
        cluster.Run(TimeSpan.FromSeconds(10));

        int ends = 0;
        cluster.Faults = _ =>
        {
            ends++;
            return ConnectionFault.None;
        };
        var met = new HashSet<string>();
        for (int step = 0; step < steps; step++)
        {
            cluster.UpdateSend(0, 1);
            cluster.Run(Training);
            UpdateResult result = cluster.UpdateWait(0, 1);
            Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
            met.Add(result.Peer!);
        }

        Assert.InRange(ends / 2, 1, steps);

        // 200 random draws from 499 peers meet 165 different ones.
        Assert.InRange(met.Count, 140, steps);
    }

    /// <summary>Two workers, and others that have no power at first.</summary>
    private static VirtualCluster Cluster(string method, int silent, TimeSpan power)
    {
        DpwaOptions options = GossipMethods.Options(method) with
        {
            ExchangeEvery = 1,
            FetchProbability = 1,
            Seed = 1,
            Workers = [.. Enumerable.Range(0, 2 + silent).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
        };
        return new(options, ParameterLayout.Flat(300), seed: 1, new VirtualNetworkSettings
        {
            Partitions = [new NetworkPartition(First: 0, Last: 1, From: TimeSpan.Zero, To: power)],
        });
    }
}
