namespace Dpwa.Simulation.Network;

/// <summary>The settings of a virtual network. By default every message arrives after a millisecond, whatever its length.</summary>
public sealed record VirtualNetworkSettings
{
    /// <summary>
    /// The latency of messages in seconds, in addition to the time for their length, drawn for each message. Those on one connection keep
    /// their order. The default is 0.001.
    /// </summary>
    public Distribution Latency { get; init; } = 0.001;

    /// <summary>
    /// The bandwidth of each worker's link in each direction, in bytes per second, drawn once for each worker. Messages on one link wait
    /// for each other, and the slower of two links determines the speed. The default is null: unlimited.
    /// </summary>
    public Distribution? BytesPerSecond { get; init; }

    /// <summary>
    /// Whether headers and heartbeats use bandwidth. The default is true. Set it to false if a small model on a very slow link stands for a
    /// large one on an ordinary link, where they are negligible.
    /// </summary>
    public bool CountsHeaders { get; init; } = true;

    /// <summary>
    /// The number of workers on each machine, at least 1. They share the link of their machine, and messages between them do not use it.
    /// The default is 1.
    /// </summary>
    public int WorkersPerHost { get; init; } = 1;

    /// <summary>
    /// The chance in [0, 1] that a message is lost. The connection stays open, and the worker that waits for the message times out. The
    /// default is 0.
    /// </summary>
    public double MessageLoss { get; init; }

    /// <summary>
    /// The chance in [0, 1] that two workers cannot reach each other in a round. Connections between them are refused, and open ones break
    /// at the next message. The default is 0.
    /// </summary>
    public double FailureRate { get; init; }

    /// <summary>The duration of a round for <see cref="FailureRate"/>. The default is 1 s.</summary>
    public TimeSpan Round { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>Periods in which some workers are cut off from the others. The default is none.</summary>
    public IReadOnlyList<NetworkPartition> Partitions { get; init; } = [];
}
