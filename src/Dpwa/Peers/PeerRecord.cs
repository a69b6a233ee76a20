using Dpwa.Policies;

namespace Dpwa.Peers;

/// <summary>
/// The state of a peer, as this worker sees it. A large simulation has a million of them, so the fields that few peers need are in
/// <see cref="Health"/>.
/// </summary>
internal sealed class PeerRecord(ulong id)
{
    private static readonly PeerHealth None = new();
    private static readonly TimeSpan TimeToStart = TimeSpan.FromMinutes(1);

    private PeerHealth? _health;
    private LinkEstimate _estimate;
    private LinkSpeed _speed;
    private float _renewedAt, _heardAt;

    public ulong Id => id;

    /// <summary>The last known incarnation of the peer; 0 if unknown.</summary>
    public ulong Incarnation { get; private set; }

    /// <summary>The peer's failures, and how long they keep it from being asked.</summary>
    public PeerHealth Health => _health ?? None;

    public bool Left => Health.Left;

    public Failure LastFailure => Health.LastFailure;

    /// <summary>The speed of the peer, which determines its timeouts.</summary>
    public ref LinkEstimate Estimate => ref _estimate;

    /// <summary>The speed of the link, which determines the codec and the size of fragments.</summary>
    public ref LinkSpeed Speed => ref _speed;

    /// <summary>The time at which the peer's last response began to arrive.</summary>
    public TimeSpan AnsweredAt { get; set; }

    /// <summary>The time of the peer's last message, in either direction.</summary>
    public TimeSpan HeardAt => TimeSpan.FromSeconds(_heardAt);

    /// <summary>The number of the peer's share of the data, from 1; 0 if it has not told it.</summary>
    public ushort Share { get; set; }

    /// <summary>Whether this worker's last connection to the peer has failed. Perhaps only the peer can connect.</summary>
    public bool IsUnreachable { get; set; }

    /// <summary>Whether the peer has ever answered on a connection of this worker. If not, perhaps only the peer can connect.</summary>
    public bool HasAccepted { get; set; }

    /// <summary>The number of requests in a row that were refused or have failed on connections that the peer has opened.</summary>
    public byte VainRequests { get; set; }

    /// <summary>Whether the peer was drawn while it was not connected, and has not had its exchange since.</summary>
    public bool IsDue { get; set; }

    /// <summary>The peer's push-sum weight in its last answer; 0 if unknown.</summary>
    public double Weight { get; set; }

    /// <summary>This worker's round when it last compared its model with the peer's.</summary>
    public long MetInRound { get; set; }

    /// <summary>Whether the peer's last model was rejected as an outlier.</summary>
    public bool IsRejected { get; set; }

    /// <summary>The number of the exchange in which the peer was last tried. An exchange tries each peer once.</summary>
    public ulong TriedIn { get; set; }

    /// <summary>
    /// The peer's snapshot that this worker last averaged with, and the incarnation that published it. No snapshot is
    /// averaged with twice.
    /// </summary>
    public (ulong Incarnation, ulong Sequence) Averaged { get; set; }

    public long BytesReceived { get; private set; }

    public long BytesSent { get; set; }

    public long Exchanges { get; private set; }

    /// <summary>Notes that parameters have arrived.</summary>
    public void Received(long bytes, TimeSpan time)
    {
        Exchanges++;
        BytesReceived += bytes;
        Estimate.Moved(bytes, time);
    }

    /// <summary>Notes a successful exchange. Returns whether the peer had failed before.</summary>
    public bool Succeeded(TimeSpan now) => _health is not null && _health.Succeeded(now);

    /// <inheritdoc cref="PeerHealth.Failed"/>
    public bool Failed(TimeSpan now, in Failure failure, TimeSpan cost, Random random) =>
        (_health ??= new()).Failed(now, failure, cost, random, MayBeStarting(now, failure));

    /// <summary>Forgets the attempts from the time when the peer's address was not known.</summary>
    public void ForgetFailures() => _health = null;

    /// <summary>Returns true if a peer may only be unreachable because it still loads its libraries and its data.</summary>
    public bool MayBeStarting(TimeSpan now, in Failure failure) =>
        Incarnation == 0 && failure.Kind == FailureKind.Unreachable && now < TimeToStart;

    /// <inheritdoc cref="PeerHealth.SaidGoodbye"/>
    public void SaidGoodbye(TimeSpan now, Random random) => (_health ??= new()).SaidGoodbye(now, random);

    /// <inheritdoc cref="PeerHealth.MayHaveSaidGoodbye"/>
    public void MayHaveSaidGoodbye(TimeSpan now, Random random, bool isStillConnected) =>
        (_health ??= new()).MayHaveSaidGoodbye(now, random, isStillConnected);

    /// <summary>
    /// Notes a message of the peer. If it was restarted, had shut down or was unreachable, it is asked again at once.
    /// If it was only slow or sent bad data, its requests do not reset its back-off.
    /// </summary>
    public void MessageReceived(TimeSpan now, ulong incarnation)
    {
        // A restart ends a back-off only once in a while, so that a peer cannot escape it by claiming one with each request.
        bool isFirst = Incarnation == 0, isOther = incarnation != Incarnation;
        bool isRenewed = isFirst || (isOther && now >= TimeSpan.FromSeconds(_renewedAt) + PeerHealth.MaxBackOff);
        if (isRenewed)
            _renewedAt = (float)now.TotalSeconds;

        // Perhaps it could not be reached only because it was not running.
        IsUnreachable &= !isOther;
        if (isOther && !isFirst)
            (_health ??= new()).Restarted(now, Incarnation, incarnation);
        _health?.MessageReceived(now, isRenewed);
        (Incarnation, _heardAt) = (incarnation, (float)now.TotalSeconds);
    }
}
