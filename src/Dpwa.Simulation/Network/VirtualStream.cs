namespace Dpwa.Simulation.Network;

/// <summary>One direction of a virtual connection. Messages arrive in order.</summary>
internal struct VirtualStream
{
    /// <summary>The time at which the last message was sent, or the connection was opened.</summary>
    public TimeSpan LastSent { get; set; }

    /// <summary>The latency of the last message; 0 before the first one.</summary>
    public TimeSpan Latency { get; set; }

    /// <summary>The arrival time of the last byte of the last message.</summary>
    public TimeSpan LastArrival { get; set; }
}
