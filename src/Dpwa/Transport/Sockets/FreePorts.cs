using System.Net;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>Finds free ports for workers that are about to start.</summary>
internal static class FreePorts
{
    // Systems use higher ports for outgoing connections (Linux from 32768, others from 49152), so these ports stay free
    // until the workers bind them.
    private const int First = 20_000;
    private const int End = 32_000;

    /// <summary>
    /// Returns the first of <paramref name="count"/> consecutive ports that are free on <paramref name="address"/>.
    /// </summary>
    /// <exception cref="IOException">There are not enough free ports.</exception>
    public static int FindRange(IPAddress address, int count)
    {
        var random = new Random();
        for (int attempt = 0; attempt < 100 && count <= End - First; attempt++)
        {
            int start = random.Next(First, End - count + 1);
            if (AreFree(address, start, count))
                return start;
        }

        throw new IOException($"Cannot find {count} consecutive free ports between {First} and {End - 1} on {address}.");
    }

    /// <summary>Returns true if <paramref name="count"/> ports from <paramref name="first"/> on are free; otherwise, false.</summary>
    public static bool AreFree(IPAddress address, int first, int count) =>
        Enumerable.Range(first, count).All(port => port <= IPEndPoint.MaxPort && IsFree(address, port));

    private static bool IsFree(IPAddress address, int port)
    {
        try
        {
            using var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            if (OperatingSystem.IsWindows())
                socket.ExclusiveAddressUse = true;
            socket.Bind(new IPEndPoint(address, port));
            socket.Listen(1);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
