namespace Dpwa;

/// <summary>
/// How workers find each other at run time (<c>members</c>). Exactly one of <see cref="Folder"/>, <see cref="Dns"/>,
/// <see cref="Command"/> and <see cref="Gossip"/> is set.
/// </summary>
public sealed record DiscoveryOptions
{
    /// <summary>
    /// A folder that all workers can read and write. Each worker keeps a file with its address there.
    /// </summary>
    public string? Folder { get; init; }

    /// <summary>
    /// A host name that has the addresses of all workers, such as that of a headless Service in Kubernetes.
    /// </summary>
    public string? Dns { get; init; }

    /// <summary>The port of all workers that <see cref="Dns"/> finds.</summary>
    public int Port { get; init; } = 23_700;

    /// <summary>A command that prints a line <c>NAME HOST PORT</c> for each worker. It runs in the shell.</summary>
    public string? Command { get; init; }

    /// <summary>
    /// The number of workers, from 1 to 4096, if they learn each other's addresses from their peers. They are named w1, w2 and so on.
    /// <see cref="DpwaOptions.Workers"/> then needs only this worker and one that it can reach.
    /// </summary>
    public int? Gossip { get; init; }

    /// <summary>The number of workers that a launcher has started; 0 if it is not known.</summary>
    internal int Workers { get; init; }

    /// <summary>The place in words, such as <c>the folder runs/17</c>.</summary>
    public override string ToString() => this switch
    {
        { Folder: { } folder } => $"the folder {folder}",
        { Dns: { } name } => $"the name {name}",
        { Gossip: not null } => "gossip",
        _ => $"the command '{Command}'",
    };
}
