using System.Collections.Immutable;

namespace Dpwa;

/// <summary>The kind of an exchange. The values are part of the protocol.</summary>
public enum ExchangeKind
{
    /// <summary>
    /// Fetches a peer's parameters and averages with them. This is the original's exchange (arXiv 1611.04581).
    /// </summary>
    Pull = 0,

    /// <summary>
    /// Pushes the parameters with half of this worker's weight. The receiver averages in proportion to the weights
    /// (GoSGD, arXiv 1611.09726).
    /// </summary>
    PushSum = 2,

    /// <summary>
    /// Gossip averaging: both workers move their shared state half-way to the other's, in the background.
    /// <c>UpdateWait</c> adds the training progress to the shared state and copies its changes (AD-PSGD, arXiv
    /// 1710.06952).
    /// </summary>
    Swap = 3,
}

/// <summary>The peers that a worker exchanges with.</summary>
public enum Topology
{
    /// <summary>Any peer, drawn by flow-control score. This is the original's topology, and the default.</summary>
    Random,

    /// <summary>
    /// A random worker on the same machine or, on average once per step and machine, on another one. For machines with
    /// several workers each and a slow network between them. Workers are on one machine if their
    /// <see cref="WorkerAddress.Host"/> is the same.
    /// </summary>
    Hosts,
}

/// <summary>
/// The published gossip methods, each a bundle of settings (<c>method</c>). <c>docs/methods.md</c> explains them.
/// </summary>
public static class GossipMethods
{
    /// <summary>The names of the methods. The first one is the default.</summary>
    public static ImmutableArray<string> Names { get; } = ["ad-psgd", "dpwa", "gosgd"];

    /// <summary>
    /// Returns options with the settings of a method. Add the workers, and change what you like, using <c>with</c>.
    /// </summary>
    /// <exception cref="ArgumentException">No method has this name.</exception>
    public static DpwaOptions Options(string method) => Names.Contains(method)
        ? new() { Method = method }
        : throw new ArgumentException($"No method is named '{method}'; the methods are {string.Join(", ", Names)}.", nameof(method));

    /// <summary>Returns the settings of a method. An unknown name gets the default's, and validation reports it.</summary>
    internal static (ExchangeKind Exchange, double FetchProbability) SettingsOf(string method) => method switch
    {
        "dpwa" => (ExchangeKind.Pull, 1),
        "gosgd" => (ExchangeKind.PushSum, 0.5),
        _ => (ExchangeKind.Swap, 1),
    };
}
