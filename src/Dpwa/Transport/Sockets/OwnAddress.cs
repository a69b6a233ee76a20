using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>The address at which other machines reach this one.</summary>
internal static class OwnAddress
{
    /// <summary>The address to listen on for all network interfaces. "::" includes all IPv4 addresses.</summary>
    public static string AllAddresses { get; } = Socket.OSSupportsIPv6 ? "::" : "0.0.0.0";

    /// <summary>
    /// Returns the address that the machine's host name resolves to. If that is a loopback address, as on Debian,
    /// returns the address of the network interface with a gateway; without a network, 127.0.0.1.
    /// </summary>
    public static string Find() => (OfName() ?? OfInterfaces() ?? IPAddress.Loopback).ToString();

    private static IPAddress? OfName()
    {
        try
        {
            return Dns.GetHostAddresses(Environment.MachineName).Where(IsReachable).OrderBy(address => address.AddressFamily)
                .FirstOrDefault();
        }
        catch (SocketException)
        {
            // The host name cannot be resolved; use the network interfaces.
            return null;
        }
    }

    // Interfaces with a gateway come first: the bridges of Docker and virtual machines have an address, but no gateway.
    private static IPAddress? OfInterfaces() => NetworkInterface.GetAllNetworkInterfaces()
        .Where(nic => nic.OperationalStatus == OperationalStatus.Up)
        .Select(nic => nic.GetIPProperties())
        .OrderBy(nic => nic.GatewayAddresses.Count == 0)
        .SelectMany(nic => nic.UnicastAddresses.Select(unicast => unicast.Address).Where(IsReachable)
            .OrderBy(address => address.AddressFamily))
        .FirstOrDefault();

    private static bool IsReachable(IPAddress address) => !IPAddress.IsLoopback(address) && !address.IsIPv6LinkLocal;
}
