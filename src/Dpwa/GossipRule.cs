using Dpwa.Peers;

namespace Dpwa;

/// <summary>
/// The base class for custom gossip algorithms. Override <see cref="ChoosePeer"/> to select the peer of an exchange, or
/// <see cref="Factor"/> to compute the mixing factor.
/// </summary>
/// <remarks>
/// <para>
/// Set <see cref="DpwaOptions.Rule"/> to use a rule, in real training or in the simulator.
/// </para>
/// <para>
/// The methods can be called while the worker holds a lock, so they must return quickly and must not call the worker. If
/// several workers in one process share an instance, it must be thread-safe. An exception, an unknown peer name or an
/// invalid factor fails the exchange and is logged once. Training continues.
/// </para>
/// </remarks>
/// <example>
/// A ring topology:
/// <code>
/// sealed class Ring : GossipRule
/// {
///     public override string? ChoosePeer(PeerChoice peers)
///     {
///         string next = peers.Workers[(peers.Self + 1) % peers.Workers.Count];
///         return peers.IsAvailable(next) ? next : null;
///     }
/// }
/// </code>
/// </example>
public abstract class GossipRule
{
    /// <summary>Selects the peer for the next exchange. The default implementation selects a random available peer.</summary>
    /// <remarks>The method is called again in the same step if the exchange fails.</remarks>
    /// <param name="peers">The workers to choose from.</param>
    /// <returns>The name of the peer, or null to skip the exchange.</returns>
    public virtual string? ChoosePeer(PeerChoice peers)
    {
        ArgumentNullException.ThrowIfNull(peers);
        return peers.Random();
    }

    /// <summary>
    /// Computes the mixing factor a in <c>x ← (1−a)·x + a·peer</c>. The default implementation returns
    /// <see cref="MixingContext.ConfiguredFactor"/>.
    /// </summary>
    /// <remarks>Only the method <c>dpwa</c> calls it. The default method, <c>ad-psgd</c>, always uses 0.5.</remarks>
    /// <param name="both">The clocks and losses of the two workers.</param>
    /// <returns>The mixing factor, from 0 to 1.</returns>
    public virtual double Factor(in MixingContext both) => both.ConfiguredFactor;
}

/// <summary>The workers that a <see cref="GossipRule"/> chooses from.</summary>
public sealed class PeerChoice
{
    private readonly PeerTable _peers;

    internal PeerChoice(PeerTable peers) => _peers = peers;

    /// <summary>
    /// The names of all workers, including this one. The order is that of <see cref="DpwaOptions.Workers"/>, which is the
    /// same on every worker. With discovery by folder, it is the order in which this worker discovered them.
    /// </summary>
    public IReadOnlyList<string> Workers => _peers.Names;

    /// <summary>The position of this worker in <see cref="Workers"/>.</summary>
    public int Self => _peers.Self;

    /// <summary>The number of steps that this worker has started.</summary>
    public long Step => _peers.Step;

    /// <summary>The worker's random number generator. Use it in your rule to keep simulations reproducible.</summary>
    public Random Generator => _peers.Random;

    /// <summary>
    /// Returns true if a peer is available for an exchange; otherwise, false. A peer is unavailable if it has shut down,
    /// has failed recently or has already been tried in this exchange.
    /// </summary>
    /// <param name="name">The name of the peer.</param>
    public bool IsAvailable(string name) => _peers.IsAvailable(name);

    /// <summary>
    /// Returns the name of a random available peer, or null if there is none. Peers with a higher
    /// <see cref="PeerStatus.Score"/> are preferred.
    /// </summary>
    public string? Random() => _peers.DrawByScore()?.Name;
}

/// <summary>The states of two workers whose parameters are about to be averaged.</summary>
/// <param name="Clock">This worker's clock: its steps, averaged with those of its peers.</param>
/// <param name="PeerClock">The peer's clock when it published its parameters.</param>
/// <param name="Loss">This worker's loss, as passed to <c>UpdateWait</c>.</param>
/// <param name="PeerLoss">The peer's loss when it published its parameters.</param>
/// <param name="PeerAge">An upper bound on the staleness of the peer's parameters.</param>
/// <param name="ConfiguredFactor">The mixing factor that <see cref="DpwaOptions.Interpolation"/> gives.</param>
public readonly record struct MixingContext(
    double Clock, double PeerClock, double Loss, double PeerLoss, TimeSpan PeerAge, double ConfiguredFactor);
