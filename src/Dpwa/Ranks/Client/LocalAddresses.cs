using System.Net;
using Dpwa.Configuration;
using Dpwa.Transport.Sockets;

namespace Dpwa.Ranks.Client;

/// <summary>The address of this machine's first worker, and the addresses of the token as this machine reaches them.</summary>
/// <param name="First">The address of the first worker, without a name. The others have the following ports.</param>
/// <param name="Rendezvous">The addresses of the token.</param>
/// <param name="HostsRendezvous">Whether one of them is that of the first worker, so that this machine admits the others.</param>
internal sealed record LocalAddresses(WorkerAddress First, IReadOnlyList<WorkerAddress> Rendezvous, bool HostsRendezvous)
{
    private static readonly TimeSpan LookupTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Chooses the ports. A machine whose address is in the token takes that port, unless a relay or a worker has it.</summary>
    /// <param name="request">The request.</param>
    /// <param name="count">The number of workers on this machine.</param>
    /// <param name="earlierPort">The port from before a restart, or 0.</param>
    /// <exception cref="DpwaJoinException">The user has chosen a port that is in use.</exception>
    public static async Task<LocalAddresses> ChooseAsync(JoinRequest request, int count, int earlierPort)
    {
        WorkerAddress[] rendezvous = [.. request.Token.Addresses];
        if (request.Via is { } via)
            rendezvous[0] = via.Of(rendezvous[0]);

        WorkerAddress? own = request.Address is { } given
            ? Array.Find(rendezvous, address => given.Of(address) == address)
            : await FindOwnAsync(rendezvous);
        if (own is null || !FreePorts.AreFree(IPAddress.Any, request.Port ?? own.Port, count))
            return new(FirstWorkerAt(request.Address), [.. rendezvous.Distinct()], HostsRendezvous: false);

        // The token may have the address of a router, which often works only from outside. So this machine uses the loopback.
        WorkerAddress first = FirstWorkerAt(new(own.Host, own.Port));
        var loopback = new WorkerAddress("", "127.0.0.1", first.ListenPort!.Value);
        return new(first, [.. rendezvous.Select(address => address == own ? loopback : address).Distinct()], HostsRendezvous: true);

        WorkerAddress FirstWorkerAt(HostAndPort? announced)
        {
            int port = ChoosePort(request.Port ?? announced?.Port, earlierPort, count, announced?.Port ?? 0);
            var local = new WorkerAddress("", OwnAddress.Find(), port) { Listen = OwnAddress.AllAddresses, ListenPort = port };
            return announced?.Of(local) ?? local;
        }
    }

    /// <summary>Returns the first address of a network interface of this machine. A loopback address may be a tunnel.</summary>
    public static async Task<WorkerAddress?> FindOwnAsync(IReadOnlyList<WorkerAddress> addresses)
    {
        var hosts = new SystemHostLookup(LookupTimeout);
        IReadOnlyList<IPAddress>?[] found = await Task.WhenAll(addresses.Select(one => hosts.ResolveAsync(one.Host, default)));
        return addresses.Where((one, i) => !HostAndPort.IsLoopback(one.Host) && found[i]?.Any(IsOnlyHere) is true).FirstOrDefault();

        bool IsOnlyHere(IPAddress address) => hosts.IsOwn(address) && hosts.VirtualBridgeOf(address) is null;
    }

    /// <summary>Returns the address of one of this machine's workers.</summary>
    public WorkerAddress Of(string name, int index) =>
        First with { Name = name, Port = First.Port + index, ListenPort = First.ListenPort + index };

    private static int ChoosePort(int? chosen, int earlier, int count, int announced)
    {
        int port = chosen ?? earlier;
        if (Math.Max(port, announced) + count - 1 > IPEndPoint.MaxPort)
            throw new DpwaJoinException($"The port is too high: {count} workers need {count} consecutive ports. Choose a lower port.");
        if (port > 0 && FreePorts.AreFree(IPAddress.Any, port, count))
            return port;
        if (chosen is null)
            return FreePorts.FindRange(IPAddress.Any, count);

        string others = count > 1 ? $" or one of the next {count - 1}" : "";
        throw new DpwaJoinException(
            $"Cannot listen on port {port}{others}: it is in use or not permitted. Stop the program that uses it, or choose "
            + "another port with --port.");
    }
}
