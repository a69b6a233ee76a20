using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// Marks the descriptors of all TCP sockets in a table, so that a forked child can close them without running managed code.
/// Otherwise, a child such as a PyTorch DataLoader process would keep the port and connections of a killed worker open.
/// </summary>
internal static class OpenSockets
{
    private static readonly Lock Gate = new();
    private static readonly Dictionary<Socket, int> Descriptors = [];
    private static byte[]? s_table;

    /// <summary>
    /// Returns a pinned table with a byte for each descriptor that Linux allows by default: 1 for a socket. Only the sockets that are
    /// opened after the first call are marked, so that a program that cannot fork pays nothing.
    /// </summary>
    public static byte[] Table()
    {
        lock (Gate)
            return s_table ??= GC.AllocateArray<byte>(1 << 20, pinned: true);
    }

    /// <summary>Marks a new socket, and returns it. It must be closed with <see cref="Close"/>.</summary>
    public static Socket Add(Socket socket)
    {
        lock (Gate)
        {
            if (s_table is not null && socket.Handle < s_table.Length)
                s_table[Descriptors[socket] = (int)socket.Handle] = 1;
        }

        return socket;
    }

    /// <summary>Disposes a socket. It is unmarked first, because the descriptor may be reused immediately.</summary>
    public static void Close(Socket socket)
    {
        lock (Gate)
        {
            if (Descriptors.Remove(socket, out int descriptor))
                s_table![descriptor] = 0;
        }

        socket.Dispose();
    }
}
