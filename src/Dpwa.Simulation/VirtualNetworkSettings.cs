namespace Dpwa.Simulation;

/// <summary>The settings of a simulated network. The defaults are a latency of 1 ms, unlimited bandwidth and no failures.</summary>
public sealed record VirtualNetworkSettings
{
    /// <summary>
    /// The one-way latency in seconds, drawn for each message and added to its transfer time. Messages on one connection
    /// stay in order. The default is 0.001.
    /// </summary>
    public Distribution Latency { get; init; } = 0.001;

    /// <summary>
    /// The bandwidth of each machine's link in each direction, in bytes per second, drawn once per link. Messages on a link
    /// are queued, and a transfer runs at the speed of the slower link. The default is null, which means unlimited.
    /// </summary>
    public Distribution? BytesPerSecond { get; init; }

    /// <summary>
    /// The number of workers on each machine, at least 1. They share the link of their machine, and messages between them do not use it.
    /// The default is 1.
    /// </summary>
    public int WorkersPerHost { get; init; } = 1;

    /// <summary>
    /// The probability, from 0 to 1, that a message is lost. The connection stays open, and the receiver times out. The
    /// default is 0.
    /// </summary>
    public double MessageLoss { get; init; }

    /// <summary>
    /// The probability, from 0 to 1, that a pair of workers cannot reach each other during the time of a step. New
    /// connections between them are refused, and open ones break at the next message. The default is 0.
    /// </summary>
    public double FailureRate { get; init; }

    /// <summary>The time for which the same pairs fail; see <see cref="FailureRate"/>. The default is 1 s.</summary>
    internal TimeSpan FailureInterval { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>Periods in which some workers are cut off from the others. The default is none.</summary>
    public IReadOnlyList<NetworkPartition> Partitions { get; init; } = [];
}
