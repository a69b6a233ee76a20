using System.Numerics;

namespace Dpwa.Simulation.Network;

/// <summary>Calculates the minimum duration of an all-reduce.</summary>
internal static class AllReduceTime
{
    /// <summary>Returns the bytes that each machine sends: 2·(N−1)/N of the parameters.</summary>
    public static double Bytes(int hosts, long parameters) => 2.0 * (hosts - 1) / hosts * parameters;

    /// <summary>Returns the number of machines. The workers of a machine first average among themselves.</summary>
    public static int Hosts(VirtualNetworkSettings network, int workers) => (workers + network.WorkersPerHost - 1) / network.WorkersPerHost;

    /// <summary>
    /// Returns the minimum duration: the transfer time at the speed of the slowest link, plus the latencies of a tree
    /// reduction and broadcast.
    /// </summary>
    public static TimeSpan Of(VirtualNetworkSettings network, int workers, long parameters, int seed)
    {
        int hosts = Hosts(network, workers);
        TimeSpan carrying = network.BytesPerSecond is { } rates
            ? TimeSpan.FromSeconds(Bytes(hosts, parameters) / VirtualNetwork.Rates(rates, hosts, seed).Min())
            : TimeSpan.Zero;
        return carrying + 2 * BitOperations.Log2((uint)(2 * workers - 1)) * TimeSpan.FromSeconds(network.Latency.Mean);
    }
}
