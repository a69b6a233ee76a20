using System.Net;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// One thread that waits for all idle connections of the workers in a process, so that each costs no more than its socket.
/// </summary>
/// <remarks>
/// Asynchronous sockets are not an option: after the first asynchronous call, .NET involves other threads in all calls on
/// that socket.
/// </remarks>
internal static class IdleSockets
{
    private static readonly Lock Gate = new();
    private static readonly Dictionary<Socket, DedicatedSocket> Idle = [];

    /// <summary>
    /// A loopback UDP socket that sends to itself to interrupt the thread's wait. This works on all operating systems.
    /// </summary>
    private static readonly Socket Waker = NewWaker();
    private static bool _hasStarted;

    /// <summary>Resumes a connection as soon as data has arrived, or it has ended.</summary>
    public static void Add(DedicatedSocket socket)
    {
        lock (Gate)
        {
            Idle.Add(socket.Socket, socket);
            if (!_hasStarted)
                DedicatedThreads.Start(Watch);
            _hasStarted = true;
        }

        Wake();
    }

    /// <summary>Wakes the thread, so that it reads the list of sockets again.</summary>
    public static void Wake() => Waker.Send([0], SocketFlags.None, out _);

    private static void Watch()
    {
        byte[] wakes = new byte[1];
        List<Socket> ready = [];
        while (true)
        {
            ready.Clear();
            ready.Add(Waker);
            lock (Gate)
                ready.AddRange(Idle.Keys);
            Socket.Select(ready, null, null, Timeout.InfiniteTimeSpan);

            // Drain the wake-ups before reading the list, so that any later change wakes the thread again.
            while (Waker.Receive(wakes, SocketFlags.None, out _) > 0)
            {
            }

            lock (Gate)
                ready.AddRange(from idle in Idle where idle.Value.IsAborted select idle.Key);
            foreach (Socket socket in ready)
                Take(socket)?.Continue();
        }
    }

    private static DedicatedSocket? Take(Socket socket)
    {
        lock (Gate)
            return Idle.Remove(socket, out DedicatedSocket? idle) ? idle : null;
    }

    private static Socket NewWaker()
    {
        var waker = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
        waker.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        waker.Connect(waker.LocalEndPoint!);
        waker.Blocking = false;
        return waker;
    }
}
