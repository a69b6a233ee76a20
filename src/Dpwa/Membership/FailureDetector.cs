namespace Dpwa.Membership;

/// <summary>
/// The only source of liveness: a peer is dead after <see cref="Timeout"/> ticks without a sign of life. This is a state
/// machine without locks, clocks or I/O.
/// </summary>
/// <remarks>Time is counted in this worker's own heartbeats. Otherwise, a laptop that wakes up would find all of its peers dead.</remarks>
internal sealed class FailureDetector
{
    /// <summary>The number of ticks without a sign of life after which a peer is dead.</summary>
    public const int Timeout = 12;

    /// <summary>The result of <see cref="SilenceOf"/> for every dead peer.</summary>
    public const int Dead = Timeout + 1;

    private readonly Dictionary<ulong, long> _heardAt = [];

    public long Ticks { get; private set; }

    public void Tick() => Ticks++;

    /// <summary>Records a sign of life that is <paramref name="ticksAgo"/> ticks old.</summary>
    public void Heard(ulong peer, int ticksAgo = 0)
    {
        if (ticksAgo < SilenceOf(peer))
            _heardAt[peer] = Ticks - ticksAgo;
    }

    /// <summary>Treats a peer as dead until its next sign of life.</summary>
    public void Forget(ulong peer) => _heardAt.Remove(peer);

    public bool IsAlive(ulong peer) => SilenceOf(peer) < Dead;

    /// <summary>Returns the number of ticks since the last sign of life, up to <see cref="Dead"/>.</summary>
    public int SilenceOf(ulong peer) => _heardAt.TryGetValue(peer, out long at) ? (int)Math.Min(Ticks - at, Dead) : Dead;
}
