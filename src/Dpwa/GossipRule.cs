using Dpwa.Peers;

namespace Dpwa;

/// <summary>
/// A gossip algorithm of your own: which peer a worker exchanges with, and how strongly it averages with that peer. Override
/// either method, and pass an instance with <c>options with { Rule = new MyRule() }</c>. Training between processes and the
/// simulator use it alike.
/// </summary>
/// <remarks>
/// Both methods are called while the worker's lock is held: they must be fast, and must not call the worker. Workers in one
/// process that share an instance call it at the same time. An exception, an unknown name or an invalid factor fails the
/// exchange and is logged once; it never stops the training.
/// </remarks>
public abstract class GossipRule
{
    /// <summary>
    /// Returns the name of the peer to exchange with in this step, or null for none. If that exchange fails, or was only a fragment
    /// on a slow link, the method is called again in the same step. The default is a random available peer.
    /// </summary>
    /// <param name="peers">The workers to choose from.</param>
    public virtual string? ChoosePeer(PeerChoice peers)
    {
        ArgumentNullException.ThrowIfNull(peers);
        return peers.Random();
    }

    /// <summary>
    /// Returns the mixing factor a in [0, 1] for <c>x ← (1−a)·x + a·peer</c>. Only <c>method: dpwa</c> asks for it: in gossip
    /// averaging, both workers move half-way. The default is the factor of the configuration.
    /// </summary>
    /// <param name="both">The states of the two workers.</param>
    public virtual double Factor(in MixingContext both) => both.ConfiguredFactor;
}

/// <summary>The workers that a <see cref="GossipRule"/> chooses from.</summary>
public sealed class PeerChoice
{
    private readonly PeerTable _peers;

    internal PeerChoice(PeerTable peers) => _peers = peers;

    /// <summary>
    /// The names of all workers, including this one. They are in the order of the configuration, which is the same on every
    /// worker; with <c>members</c>, in the order in which this worker has found them.
    /// </summary>
    public IReadOnlyList<string> Workers => _peers.Names;

    /// <summary>The position of this worker in <see cref="Workers"/>.</summary>
    public int Self => _peers.Self;

    /// <summary>The number of steps that this worker has started.</summary>
    public long Step => _peers.Round;

    /// <summary>The random number generator to use, so that simulations can be repeated.</summary>
    public Random Generator => _peers.Random;

    /// <summary>
    /// Returns true if this worker can exchange with a peer now. It cannot if the peer has shut down, has failed a moment ago
    /// or has already been tried in this step.
    /// </summary>
    /// <param name="name">The name of the peer.</param>
    public bool IsAvailable(string name) => _peers.IsAvailable(name);

    /// <summary>
    /// Returns the name of a random available peer, or null if there is none. Peers that answer well are preferred.
    /// </summary>
    public string? Random() => _peers.DrawByScore()?.Name;

    /// <summary>The names of the peers on this worker's machine.</summary>
    internal IEnumerable<string> Neighbors => _peers.Neighbors;
}

/// <summary>The states of two workers whose parameters are about to be averaged.</summary>
/// <param name="Clock">This worker's clock: its steps, averaged with those of its peers.</param>
/// <param name="PeerClock">The peer's clock when it published its parameters.</param>
/// <param name="Loss">This worker's loss, as passed to <c>UpdateWait</c>.</param>
/// <param name="PeerLoss">The peer's loss when it published its parameters.</param>
/// <param name="PeerAge">The maximum age of the peer's parameters.</param>
/// <param name="ConfiguredFactor">The mixing factor that the configuration leads to (<c>interpolation</c>).</param>
public readonly record struct MixingContext(
    double Clock, double PeerClock, double Loss, double PeerLoss, TimeSpan PeerAge, double ConfiguredFactor);
