using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>Resolves host names, and recognizes the addresses of this machine.</summary>
internal interface IHostLookup
{
    /// <summary>
    /// Returns the addresses of a host name or a literal address. Returns an empty list if the name is unknown, and
    /// null if the name server does not answer.
    /// </summary>
    Task<IReadOnlyList<IPAddress>?> ResolveAsync(string host, CancellationToken ct);

    /// <summary>Gets whether an address belongs to this machine: a loopback address or that of a network interface.</summary>
    bool IsOwn(IPAddress address);

    /// <summary>
    /// Returns the name of this machine's virtual bridge with this address, such as docker0; null if there is none.
    /// Other machines may have a bridge with the same address.
    /// </summary>
    string? VirtualBridgeOf(IPAddress address);
}

/// <param name="timeout">The timeout for a name; null for the timeout of the system.</param>
internal sealed class SystemHostLookup(
    TimeSpan? timeout = null, TimeProvider? time = null, Func<string, CancellationToken, Task<IPAddress[]>>? resolve = null) : IHostLookup
{
    private const string LinuxInterfaces = "/sys/class/net";

    private readonly Lazy<ILookup<IPAddress, string>> _interfaces = new(() => NetworkInterface.GetAllNetworkInterfaces()
        .SelectMany(nic => nic.GetIPProperties().UnicastAddresses.Select(address => (Address: WithoutScope(address.Address), nic.Name)))
        .ToLookup(own => own.Address, own => own.Name));

    public async Task<IReadOnlyList<IPAddress>?> ResolveAsync(string host, CancellationToken ct)
    {
        if (IPAddress.TryParse(host, out IPAddress? address))
            return [address];
        try
        {
            // Use WaitAsync, because a running lookup cannot be cancelled on Unix.
            Task<IPAddress[]> lookup = (resolve ?? Dns.GetHostAddressesAsync)(host, ct);
            return await lookup.WaitAsync(timeout ?? Timeout.InfiniteTimeSpan, time ?? TimeProvider.System, ct).ConfigureAwait(false);
        }
        catch (Exception e) when (e is TimeoutException
            or SocketException { SocketErrorCode: SocketError.TryAgain or SocketError.NoRecovery })
        {
            return null;
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return [];
        }
    }

    public bool IsOwn(IPAddress address) => IPAddress.IsLoopback(address) || _interfaces.Value.Contains(WithoutScope(address));

    public string? VirtualBridgeOf(IPAddress address) => _interfaces.Value[WithoutScope(address)]
        .FirstOrDefault(name => Directory.Exists(Path.Combine(LinuxInterfaces, name, "bridge")) && !HasHardware(name));

    // A bridge to the local network has a physical network interface as a port, possibly below a bond or a VLAN.
    private static bool HasHardware(string name)
    {
        const string below = "lower_";
        var folder = new DirectoryInfo(Path.Combine(LinuxInterfaces, name));
        if (!folder.Exists)
            return false;
        if (Directory.Exists(Path.Combine(folder.FullName, "device")))
            return true;
        return folder.EnumerateFileSystemInfos(below + "*").Any(lower => HasHardware(lower.Name[below.Length..]));
    }

    // fe80::1%eth0 and fe80::1%2 are the same address, and so are ::ffff:10.0.0.1 and 10.0.0.1.
    private static IPAddress WithoutScope(IPAddress address)
    {
        if (address.IsIPv4MappedToIPv6)
            return address.MapToIPv4();
        return address.AddressFamily is AddressFamily.InterNetworkV6 ? new(address.GetAddressBytes()) : address;
    }
}
