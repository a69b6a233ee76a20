using System.Collections.Immutable;

namespace Dpwa;

/// <summary>Specifies how two workers combine their parameters in an exchange. The values are part of the protocol.</summary>
public enum ExchangeKind
{
    /// <summary>
    /// The worker downloads a peer's parameters and averages with them, and the peer is unchanged. The original dpwa
    /// library uses this exchange (arXiv 1611.04581).
    /// </summary>
    Pull = 0,

    /// <summary>
    /// The worker sends its parameters to a peer, with up to half of its push-sum weight. The peer computes the weighted
    /// average (GoSGD, arXiv 1611.09726).
    /// </summary>
    PushSum = 2,

    /// <summary>
    /// Both workers send each other their shared state and move to the mean, in the background (AD-PSGD, arXiv 1710.06952).
    /// <c>UpdateWait</c> adds the worker's own update to the shared state and applies the result to the model. This is the
    /// default.
    /// </summary>
    Swap = 3,
}

/// <summary>Specifies which peers a worker exchanges with.</summary>
public enum Topology
{
    /// <summary>
    /// A random peer, with a preference for peers that respond reliably (<see cref="PeerStatus.Score"/>). This is the
    /// default.
    /// </summary>
    Random,

    /// <summary>
    /// Mostly peers on the same machine. On average, one worker per machine and step chooses a peer on another machine. Use
    /// it when each machine runs several workers and the network is slow. Workers are on the same machine if they have the
    /// same <see cref="WorkerAddress.Host"/>.
    /// </summary>
    Hosts,
}

/// <summary>The built-in gossip methods, which <see cref="DpwaOptions.Method"/> selects by name.</summary>
public static class GossipMethods
{
    /// <summary>The names of the methods: <c>ad-psgd</c> (the default), <c>dpwa</c> and <c>gosgd</c>.</summary>
    public static ImmutableArray<string> Names { get; } = ["ad-psgd", "dpwa", "gosgd"];

    /// <summary>
    /// Returns the default options of a method, without any workers. Use a <c>with</c> expression to add workers or change
    /// settings.
    /// </summary>
    /// <exception cref="ArgumentException">No method has this name.</exception>
    public static DpwaOptions Options(string method) => Names.Contains(method)
        ? new() { Method = method }
        : throw new ArgumentException($"Unknown method '{method}'. The available methods are {string.Join(", ", Names)}.", nameof(method));

    /// <summary>Returns the settings of a method. An unknown name gets the default's, and validation reports it.</summary>
    internal static (ExchangeKind Exchange, double FetchProbability) SettingsOf(string method) => method switch
    {
        "dpwa" => (ExchangeKind.Pull, 1),
        "gosgd" => (ExchangeKind.PushSum, 0.5),
        _ => (ExchangeKind.Swap, 1),
    };
}
