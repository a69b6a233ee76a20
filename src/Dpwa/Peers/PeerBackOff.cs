namespace Dpwa.Peers;

/// <summary>
/// Decides when a peer that has failed is asked again. It never says that a peer is dead; only the failure detector does.
/// </summary>
/// <remarks>
/// The flow-control score is from 10 to 1000: +10 for a success, −100 for a failure, and every
/// 30 s, half of the difference to the maximum is restored. After a failure it is not asked for a while (exponential back-off with
/// jitter), but it is never dropped.
/// </remarks>
internal sealed class PeerBackOff
{
    /// <summary>The score of a peer without recent failures.</summary>
    public const double MaxScore = 1000;

    /// <summary>The limit of the back-off before jitter, unless the failed attempt itself took longer.</summary>
    public static readonly TimeSpan MaxBackOff = TimeSpan.FromSeconds(30);

    private const double MinScore = 10;
    private const double Reward = 10;
    private const double Penalty = 100;
    private static readonly TimeSpan ScoreHalfLife = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan FirstBackOff = TimeSpan.FromMilliseconds(100);

    /// <summary>The time from which a failed attempt counts as a stall.</summary>
    private static readonly TimeSpan Stall = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// The number of times that an earlier incarnation must reappear before two processes are assumed to use the same
    /// name. One late message from a process that has ended is possible, but not several.
    /// </summary>
    private const int MinReturnsOfDuplicate = 3;

    /// <summary>The time for which a name counts as duplicate after the last sign of it.</summary>
    public static readonly TimeSpan DuplicateNameMemory = TimeSpan.FromMinutes(1);

    private double _score = MaxScore;
    private TimeSpan _scoredAt;
    private TimeSpan _retryAt = TimeSpan.MinValue;

    /// <summary>The end of the back-off after a failure that stalled this worker. Only a restart of the peer shortens it.</summary>
    private TimeSpan? _stalledUntil;
    private int _backOffs;

    /// <summary>One bit for each <see cref="FailureKind"/> that has been reported since the last success.</summary>
    private uint _kindsReported;

    private ulong _formerIncarnation;

    /// <summary>How often the peer's previous process has recently reappeared after a newer one.</summary>
    private int _returns;

    private TimeSpan _returnedAt;

    /// <summary>Whether the peer has shut down.</summary>
    public bool Left { get; private set; }

    /// <summary>The last failure; none if the peer has succeeded since.</summary>
    public Failure LastFailure { get; private set; }

    public long Failures { get; private set; }

    /// <summary>
    /// The number of failed attempts since the last success. The back-off has its own counter, which is reset whenever the
    /// peer sends a message.
    /// </summary>
    public long FailuresInARow { get; private set; }

    /// <summary>The number of bad payloads: damaged, not finite or against the protocol.</summary>
    public long BadPayloads { get; private set; }

    /// <summary>Returns the flow-control score, including its recovery since the last change.</summary>
    public double Score(TimeSpan now)
    {
        if (_score == MaxScore)
            return MaxScore;
        double halfLives = (now - _scoredAt) / ScoreHalfLife;
        return MaxScore - (MaxScore - _score) * Math.Pow(2, -halfLives);
    }

    public bool IsAvailable(TimeSpan now) => now >= _retryAt;

    public PeerState StateAt(TimeSpan now)
    {
        if (Left)
            return PeerState.Left;
        return IsAvailable(now) ? PeerState.Available : PeerState.BackingOff;
    }

    /// <summary>Whether two processes with this peer's name have recently sent messages to this worker.</summary>
    public bool HasDuplicateName(TimeSpan now) => _returns >= MinReturnsOfDuplicate && now < _returnedAt + DuplicateNameMemory;

    /// <summary>Records a successful exchange.</summary>
    public void Succeeded(TimeSpan now)
    {
        _score = Math.Min(MaxScore, Score(now) + Reward);
        _scoredAt = now;
        LastFailure = default;
        FailuresInARow = 0;
        _kindsReported = 0;
        EndBackOff();
    }

    /// <summary>
    /// Records a failed attempt, and how long it took. Returns true if it is the first failure of its kind since the last success,
    /// which should be logged; otherwise, false.
    /// </summary>
    public bool Failed(TimeSpan now, in Failure failure, TimeSpan cost, double jitter, bool mayBeStarting = false)
    {
        uint kind = 1u << (int)KindToReport(failure, mayBeStarting);
        bool isFirstOfKind = (_kindsReported & kind) == 0;
        _kindsReported |= kind;
        _score = Math.Max(MinScore, Score(now) - Penalty);
        _scoredAt = now;
        LastFailure = failure;
        FailuresInARow++;
        if (!failure.IsNormal)
            Failures++;
        if (failure.IsBadPayload)
            BadPayloads++;

        BackOff(now, DelayAfter(cost), jitter);
        _backOffs++;
        if (cost > Stall && !failure.IsConnectFailure)
            _stalledUntil = _retryAt;
        return isFirstOfKind;
    }

    /// <summary>
    /// Records that the peer has shut down. It is asked again when it sends a message, or after the longest back-off.
    /// </summary>
    public void SaidGoodbye(TimeSpan now, double jitter)
    {
        Left = true;
        BackOff(now, MaxBackOff, jitter);
    }

    /// <summary>Records that a message came from another incarnation of the peer than the one before.</summary>
    public void Restarted(TimeSpan now, ulong before, ulong incarnation)
    {
        if (incarnation == _formerIncarnation)
        {
            _returns = now < _returnedAt + DuplicateNameMemory ? _returns + 1 : 1;
            _returnedAt = now;
        }

        _formerIncarnation = before;
    }

    /// <summary>Records a message of the peer. If it was restarted, its score and its back-off are reset.</summary>
    public void MessageReceived(TimeSpan now, bool isRenewed)
    {
        if (isRenewed)
        {
            _score = MaxScore;
            _scoredAt = now;
            EndBackOff();
            return;
        }

        // A message proves that an absent peer is back. It does not excuse one that was slow, or sent bad data.
        if (!Left && !IsAbsence(LastFailure.Kind))
            return;
        if (_stalledUntil is { } stalledUntil)
        {
            Left = false;
            _retryAt = stalledUntil;
        }
        else
        {
            EndBackOff();
        }
    }

    private static bool IsAbsence(FailureKind kind) =>
        kind is FailureKind.Unreachable or FailureKind.Closed or FailureKind.Broken
            or FailureKind.Leaving or FailureKind.NoRoute or FailureKind.NotReady;

    /// <summary>Groups the failures that mean the same to a user, so that only the first of each group is logged.</summary>
    private static FailureKind KindToReport(in Failure failure, bool mayBeStarting)
    {
        if (mayBeStarting)
            return FailureKind.NotReady;
        return failure.IsAway ? FailureKind.Unreachable : failure.Kind;
    }

    /// <summary>Returns the back-off after an attempt of a given duration. It doubles with each failure in a row.</summary>
    private TimeSpan DelayAfter(TimeSpan cost)
    {
        // A fast failure costs little, so it is retried soon. After a timeout, the peer is skipped for at least as long again.
        var first = TimeSpan.FromTicks(Math.Max(cost.Ticks, FirstBackOff.Ticks));
        long maxTicks = Math.Max(cost.Ticks, MaxBackOff.Ticks);
        TimeSpan doubled = first * Math.Pow(2, Math.Min(_backOffs, 10));
        return TimeSpan.FromTicks(Math.Min(doubled.Ticks, maxTicks));
    }

    /// <summary>Starts a back-off with ±25 % jitter. It never shortens a back-off that is already running.</summary>
    private void BackOff(TimeSpan now, TimeSpan delay, double jitter)
    {
        TimeSpan next = now + delay * (0.75 + 0.5 * jitter);
        if (next > _retryAt)
            _retryAt = next;
    }

    private void EndBackOff()
    {
        Left = false;
        _retryAt = TimeSpan.MinValue;
        _backOffs = 0;
        _stalledUntil = null;
    }
}
