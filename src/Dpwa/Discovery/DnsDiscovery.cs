using System.Net;
using Dpwa.Transport.Sockets;

namespace Dpwa.Discovery;

/// <summary>
/// A host name that resolves to the addresses of all workers. DNS does not provide the workers' names, so each worker
/// is named after its address. If there are IPv4 and IPv6 addresses, only the IPv4 addresses count, as in
/// <see cref="OwnAddress"/>; otherwise, each worker would be listed twice.
/// </summary>
internal sealed class DnsDiscovery(string host, int port) : IDiscovery
{
    public Task<IReadOnlyList<WorkerAddress>> ReadAsync(CancellationToken ct) =>
        DedicatedThreads.RunAsync(() => Of(Dns.GetHostAddresses(host), port)).WaitAsync(ct);

    internal static IReadOnlyList<WorkerAddress> Of(IReadOnlyList<IPAddress> addresses, int port) =>
    [
        .. from address in addresses
           where address.AddressFamily == addresses.Min(other => other.AddressFamily)
           group address by address.ToString() into same
           select new WorkerAddress(same.Key, same.Key, port),
    ];
}
