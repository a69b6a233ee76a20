using System.Net;
using Dpwa.Configuration;
using Dpwa.Transport.Sockets;

namespace Dpwa.Joining;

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
        WorkerAddress[] rendezvous = [.. request.Token.Addresses.Select((address, i) => i == 0 ? request.Via?.Of(address) ?? address : address)];
        WorkerAddress? own = request.Address is { } given
            ? Array.Find(rendezvous, address => given.Of(address) == address)
            : await FindOwnAsync(rendezvous);
        bool takesIt = own is not null && FreePorts.AreFree(IPAddress.Any, request.Port ?? own.Port, count);
        HostAndPort? address = takesIt ? new(own!.Host, own.Port) : request.Address;

        int port = ChoosePort(request.Port ?? address?.Port, earlierPort, count, address?.Port ?? 0);
        var first = new WorkerAddress("", OwnAddress.Find(), port) { Listen = OwnAddress.AllAddresses, ListenPort = port };
        first = address?.Of(first) ?? first;

        // The address of a router often works only from outside.
        var here = new WorkerAddress("", "127.0.0.1", port);
        return new(first, [.. rendezvous.Select(address => takesIt && address == own ? here : address).Distinct()], takesIt);
    }

    /// <summary>Returns the first address that belongs to a network card of this machine. A loopback address may be a tunnel.</summary>
    public static async Task<WorkerAddress?> FindOwnAsync(IReadOnlyList<WorkerAddress> addresses)
    {
        var hosts = new SystemHostLookup(LookupTimeout);
        IReadOnlyList<IPAddress>?[] found = await Task.WhenAll(addresses.Select(one => hosts.ResolveAsync(one.Host, default)));
        return addresses.Where((one, i) => !OwnAddress.IsLoopback(one.Host) && found[i]?.Any(IsOnlyHere) is true).FirstOrDefault();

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
        if (port > 0 && FreePorts.AreFree(IPAddress.Any, port, count)) return port;
        return chosen is null
            ? FreePorts.FindRange(IPAddress.Any, count)
            : throw new DpwaJoinException($"Cannot listen on port {port}{(count > 1 ? $" or one of the next {count - 1}" : "")}: it is in "
                + "use or not permitted. Stop the program that uses it, or choose another port with --port.");
    }
}
