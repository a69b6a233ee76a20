namespace Dpwa.Transport.Sockets;

/// <summary>The threads on which a <see cref="SocketHost"/> runs its work, its timers and the connections that it accepts.</summary>
internal enum ThreadModel
{
    /// <summary>For workers: a thread for each active connection, because the user's program may keep .NET's thread pool busy.</summary>
    Dedicated,

    /// <summary>For relays, whose connections grow with the pairs of workers: .NET's thread pool, on which no work may block.</summary>
    Pooled,
}
