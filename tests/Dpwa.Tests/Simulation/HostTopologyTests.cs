using Dpwa.Methods;
using Dpwa.Peers;
using Dpwa.Simulation;

namespace Dpwa.Tests.Simulation;

/// <summary>Tests <c>topology: hosts</c>, usually with 8 machines of 8 workers.</summary>
public class HostTopologyTests
{
    [Fact]
    public void The_topology_learns_as_well_as_random_peers_with_a_fifth_of_the_traffic_between_machines()
    {
        ClassifierRun random = Run("random", 8), hosts = Run("hosts", 8);
        Assert.InRange(hosts.Loss, 0, 1.01 * random.Loss);
        Assert.InRange(hosts.BytesSent, 1, random.BytesSent / 5);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(16)]
    public void The_hosts_topology_is_random_with_one_host_or_one_worker_per_host(int perHost) =>
        Assert.InRange(Run("hosts", perHost).Loss, 0, 1.02 * Run("random", perHost).Loss);

    /// <summary>With <c>members</c>, each worker knows only itself at first.</summary>
    [Fact]
    public void Workers_that_join_later_are_neighbors_if_their_hosts_are_the_same()
    {
        WorkerAddress self = new("self", "a", 1);
        var peers = new PeerTable(new PeerList([self]), NameHash.Of("self"), new Random(1));
        ulong exchange = 0;
        Assert.Null(Draw());
        for (int i = 0; i < 3; i++)
            peers.Add(new($"near{i}", "a", i + 2));
        for (int i = 0; i < 12; i++)
            peers.Add(new($"far{i}", "b", i));
        Assert.InRange(Enumerable.Range(0, 1000).Count(_ => Draw()!.StartsWith("near", StringComparison.Ordinal)), 700, 800);
        peers.Add(new("near0", "b", 1));
        Assert.InRange(Enumerable.Range(0, 1000).Count(_ => Draw() is "near1" or "near2"), 620, 710);

        string? Draw() => peers.Draw(new HostRule(), TimeSpan.Zero, ++exchange, 1, out _) is { } peer ? peers.Find(peer.Id)!.Name : null;
    }

    private static ClassifierRun Run(string topology, int perHost)
    {
        int workers = 8 * Math.Min(perHost, 8);
        TrainingSettings settings = Simulations.Lockstep(new()
        {
            Method = "ad-psgd",
            Topology = Enum.Parse<Topology>(topology, ignoreCase: true),
            Workers = [.. Enumerable.Range(0, workers).Select(i => new WorkerAddress($"w{i + 1}", $"v{i / perHost}", i + 1))],
        });
        return ClassifierRun.Train(settings with { Network = new() { WorkersPerHost = perHost } }, workers, steps: 40);
    }
}
