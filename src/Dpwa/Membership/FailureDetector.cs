namespace Dpwa.Membership;

/// <summary>The reason why a peer has timed out. The values are part of the protocol.</summary>
internal enum FailureCause
{
    /// <summary>It may be dead, or only unreachable.</summary>
    Unknown,

    /// <summary>Its machine has closed its connections.</summary>
    Exited,

    /// <summary>
    /// It was silent for the outage timeout although there was a route to it, or for long before it was found to have exited.
    /// </summary>
    Lost,
}

/// <summary>
/// The only source of liveness: a peer is dead for the training after <see cref="Timeout"/> ticks without a sign of life. The end of a run
/// also needs its <see cref="FailureCause"/>. This is a state machine without locks, clocks or I/O.
/// </summary>
/// <remarks>Time is counted in this worker's own heartbeats. Otherwise, a laptop that wakes up would find all of its peers dead.</remarks>
internal sealed class FailureDetector
{
    /// <summary>The number of ticks without a sign of life after which a peer is dead.</summary>
    public const int Timeout = 12;

    /// <summary>The result of <see cref="SilenceOf"/> for every dead peer.</summary>
    public const int Dead = Timeout + 1;

    /// <summary>The number of ticks without a sign of life that a healthy peer does not exceed.</summary>
    public const int Usual = Timeout / 3;

    private const int TicksPerRequestTimeout = 5;

    private readonly Dictionary<ulong, (long At, FailureCause Cause)> _heard = [];

    public long Ticks { get; private set; }

    /// <summary>Returns the time from one tick to the next.</summary>
    public static TimeSpan IntervalOf(DpwaOptions options) => options.Timeout / TicksPerRequestTimeout;

    public void Tick() => Ticks++;

    /// <summary>Records a sign of life that is <paramref name="ticksAgo"/> ticks old.</summary>
    public void Heard(ulong peer, int ticksAgo = 0)
    {
        if (ticksAgo < SilenceOf(peer))
            _heard[peer] = (Ticks - ticksAgo, FailureCause.Unknown);
    }

    /// <summary>Records why a peer has timed out, until its next sign of life. The first verdict stands.</summary>
    public void Settle(ulong peer, FailureCause cause)
    {
        if (TicksMissing(peer) is not null)
            _heard[peer] = (_heard[peer].At, cause);
    }

    /// <summary>Treats a peer as dead until its next sign of life.</summary>
    public void Forget(ulong peer) => _heard.Remove(peer);

    public bool IsAlive(ulong peer) => SilenceOf(peer) < Dead;

    public FailureCause CauseOf(ulong peer) => _heard.GetValueOrDefault(peer).Cause;

    /// <summary>Returns the number of ticks since the last sign of life, up to <see cref="Dead"/>.</summary>
    public int SilenceOf(ulong peer) =>
        _heard.TryGetValue(peer, out (long At, FailureCause) last) ? (int)Math.Min(Ticks - last.At, Dead) : Dead;

    /// <summary>Returns the ticks since the last sign of life if a peer has been alive and the cause is unknown; otherwise, null.</summary>
    public long? TicksMissing(ulong peer)
    {
        if (!_heard.TryGetValue(peer, out (long At, FailureCause Cause) last))
            return null;
        if (last.Cause != FailureCause.Unknown || IsAlive(peer))
            return null;
        return Ticks - last.At;
    }
}
