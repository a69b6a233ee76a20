namespace Dpwa;

/// <summary>
/// Specifies how workers discover each other at run time (<c>discovery</c> in the configuration file). Set exactly one of
/// <see cref="Folder"/> and <see cref="Gossip"/>.
/// </summary>
public sealed record DiscoveryOptions
{
    /// <summary>The path of a folder that all workers can read and write. Each worker registers its address there.</summary>
    public string? Folder { get; init; }

    /// <summary>
    /// The world size, from 1 to 4096, for workers that learn each other's addresses from their peers. The workers are
    /// named w1, w2 and so on. <see cref="DpwaOptions.Workers"/> only needs to list this worker and one peer that it can
    /// reach.
    /// </summary>
    public int? Gossip { get; init; }

    /// <summary>
    /// With <see cref="Gossip"/>, the addresses (<c>host:port</c>) of relays or of workers with any name, with which this worker stays in
    /// touch. <c>dpwa run</c> sets them from its token. The default is none. The list is copied.
    /// </summary>
    public IReadOnlyList<string> Seeds
    {
        get;
        init => field = Configuration.ValueList<string>.Of(value ?? []);
    } = Configuration.ValueList<string>.Empty;

    /// <summary>The number of workers that a launcher has started; 0 if it is not known.</summary>
    internal int Workers { get; init; }

    /// <summary>Returns a description of the discovery method, such as <c>the folder runs/17</c>.</summary>
    public override string ToString() => Folder is null ? "gossip" : $"the folder {Folder}";
}
