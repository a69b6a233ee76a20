using System.Net;
using Dpwa.Cli.Output;
using Dpwa.Hosting;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Run.Machine;

/// <summary>The workers of a configuration, grouped by machine. Unknown lists those whose host cannot be resolved.</summary>
internal sealed record WorkerLocations(
    IReadOnlyList<WorkerAddress> Here, IReadOnlyList<WorkerAddress> Elsewhere, IReadOnlyList<WorkerAddress> Unknown);

/// <summary>Finds the workers that belong to this machine.</summary>
/// <remarks>
/// All machines of a run read the same configuration, and each must start only its own workers. Unless the user names them,
/// <see cref="LaunchPlan"/> calls this class, which resolves each worker's host and compares the result with this machine's
/// addresses.
/// </remarks>
/// <param name="say">Receives a message for the user if a host is unknown.</param>
internal sealed class LocalWorkers(IHostLookup hosts, TimeProvider time, Action<string> say)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Finds the workers of this machine. Retries unknown host names for a while, because they may belong to this
    /// machine.
    /// </summary>
    /// <exception cref="LaunchException">An address of a worker may belong to several machines, and each of them would
    /// start the worker.</exception>
    public async Task<WorkerLocations> FindAsync(IReadOnlyList<WorkerAddress> workers, CancellationToken ct = default)
    {
        Dictionary<string, IReadOnlyList<IPAddress>> addresses = await ResolveAsync(workers, ct);
        var here = workers.Where(worker => AddressesOf(worker).Any(IsOnlyHere)).ToHashSet();

        // The address of a virtual bridge does not identify a machine: each one with Docker has 172.17.0.1. Such a worker counts
        // as local only if all remaining workers have loopback addresses, so that the run is on one machine.
        var ambiguous = workers.Except(here)
            .Where(worker => AddressesOf(worker) is { Count: > 0 } all && all.All(hosts.IsOwn)).ToList();
        if (ambiguous.Count > 0 && workers.Except(ambiguous).Any(worker => !AddressesOf(worker).Any(IPAddress.IsLoopback)))
            throw new LaunchException(string.Join(Environment.NewLine, ambiguous.Select(Explain)));

        here.UnionWith(ambiguous);
        var unknown = workers.Where(worker => AddressesOf(worker).Count == 0).ToList();
        return new WorkerLocations(
            Here: [.. workers.Where(here.Contains)], Elsewhere: [.. workers.Except(here).Except(unknown)], unknown);

        IReadOnlyList<IPAddress> AddressesOf(WorkerAddress worker) => addresses.GetValueOrDefault(worker.Host, []);
        bool IsOnlyHere(IPAddress address) => hosts.IsOwn(address) && hosts.VirtualBridgeOf(address) is null;
        string Explain(WorkerAddress worker) => $"{(worker.Source is null ? "" : $"{worker.Source}: ")}{worker.Host} is the address of "
            + $"{hosts.VirtualBridgeOf(AddressesOf(worker)[0])}, a virtual bridge. Other machines may have the same address "
            + $"and would also start {worker.Name}. Use the address of a physical interface, "
            + "or select this machine's workers with --names.";
    }

    private async Task<Dictionary<string, IReadOnlyList<IPAddress>>> ResolveAsync(
        IReadOnlyList<WorkerAddress> workers, CancellationToken ct)
    {
        var known = new Dictionary<string, IReadOnlyList<IPAddress>>(StringComparer.OrdinalIgnoreCase);
        string[] unknown = [.. workers.Select(worker => worker.Host).Distinct(StringComparer.OrdinalIgnoreCase)];
        long start = time.GetTimestamp();
        for (bool isFirst = true; ; isFirst = false)
        {
            IReadOnlyList<IPAddress>?[] found = await Task.WhenAll(unknown.Select(host => hosts.ResolveAsync(host, ct)));
            foreach ((string host, IReadOnlyList<IPAddress>? addresses) in unknown.Zip(found))
            {
                if (addresses is { Count: > 0 }) known[host] = addresses;
            }

            unknown = [.. unknown.Where(host => !known.ContainsKey(host))];

            // Once a host name is known to be this machine, unknown hosts must be other machines, which may be switched off.
            bool isFound = known.Values.Any(addresses => addresses.Any(address => hosts.IsOwn(address) && !IPAddress.IsLoopback(address)));
            if (isFound || unknown.Length == 0 || time.GetElapsedTime(start) >= WorkerListener.OwnNameTimeout) return known;
            if (isFirst)
            {
                say($"Cannot resolve the host{(unknown.Length == 1 ? "" : "s")} {Screen.Names(unknown)}. Retrying for up to "
                    + $"{WorkerListener.OwnNameTimeout.TotalSeconds} s. To skip the wait, select this machine's workers with --names.");
            }

            await Task.Delay(RetryDelay, time, ct);
        }
    }
}
