using System.Globalization;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Tests a worker behind a firewall: nobody can connect to its machine, so the others must ask it on the connections that it has
/// opened. Each worker knows something that the others can learn only from it.
/// </summary>
public class OutboundOnlyWorkerTests
{
    private const string Hidden = "w3";

    // A worker learns its own parameter within a hundred steps. The others may start some seconds earlier or later.
    private const int Steps = 600;

    [Theory]
    [InlineData("dpwa", true)]
    [InlineData("ad-psgd", false)]
    public async Task A_worker_with_an_unreachable_port_learns_and_contributes_like_its_peers(string method, bool drops)
    {
        await using Machines machines = await Machines.CreateAsync(4);
        await machines.HideAsync(Hidden, drops);
        await using var cluster = new Cluster(4, timeoutMilliseconds: 2_000, $"method: {method}", machines, ["teach", $"{Steps}"]);
        cluster.Start();
        foreach (string name in cluster.Names)
            Assert.Equal(0, await cluster.ExitAsync(name));

        Assert.All(cluster.Names, name => Assert.All(Knowledge(cluster, name), part => Assert.InRange(part, 0.9, 1.001)));
        Assert.All(cluster.Names, name =>
            Assert.True(cluster.OutputOf(name).Contains("merged without []"), string.Join('\n', cluster.OutputOf(name))));
    }

    /// <summary>Returns how well a worker knows each worker's parameter before the final merge: 0 is nothing, 1 is all.</summary>
    private static double[] Knowledge(Cluster cluster, string name)
    {
        string line = cluster.OutputOf(name).Single(line => line.StartsWith("knows ", StringComparison.Ordinal));
        return [.. line.Split(' ')[1..].Select(part => double.Parse(part, CultureInfo.InvariantCulture))];
    }
}
