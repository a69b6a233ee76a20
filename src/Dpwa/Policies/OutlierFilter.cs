using Dpwa.Tensors.Averaging;

namespace Dpwa.Policies;

/// <summary>The context of an exchange that may explain why a peer's model is far away.</summary>
/// <param name="Peer">The ID of the peer.</param>
/// <param name="StepsApart">The number of steps for which the two models have been trained without each other.</param>
/// <param name="ClockRatio">The peer's clock divided by this worker's.</param>
/// <param name="HasJumped">Whether this worker has reason to distrust its own model; see <see cref="JumpDetector"/>.</param>
internal readonly record struct OutlierEvidence(ulong Peer, double StepsApart = 0, double ClockRatio = 1, bool HasJumped = false)
{
    /// <summary>Whether the peer reports a recent jump.</summary>
    public bool PeerHasJumped { get; init; }

    /// <summary>Whether the model is a mean of several workers in the final merge that has already considered this worker's.</summary>
    public bool IsAgreed { get; init; }

    /// <summary>In the final merge, how many more workers the peer's mean includes than this worker's; negative for fewer.</summary>
    public int Majority { get; init; }

    /// <summary>Whether the model that the <see cref="Majority"/> is against has jumped.</summary>
    public bool HasLoserJumped => this is { Majority: < 0, PeerHasJumped: true } or { Majority: > 0, HasJumped: true };
}

/// <summary>
/// Keeps a corrupt or diverging model from spreading to healthy workers. The replica asks it for a verdict before it commits
/// a peer's model, while it holds its writer lock.
/// </summary>
/// <remarks>
/// <para>
/// A model is an outlier if its distance is <i>unusual</i> (many times the recent median), if it is also <i>far</i> (relative
/// to the norm), and if its norm is the larger of the two. The first test alone is not enough: after the learning rate rises,
/// healthy models can be 70 times further apart than before, but only by a third of their norm.
/// </para>
/// <para>
/// A rejected worker still moves half-way to its peer in each exchange, so it normally recovers. Otherwise, the rejection
/// expires after <see cref="MaxRejections"/> exchanges, unless the model is <i>huge</i> (many times this worker's norm).
/// <see cref="OutlierStandings"/> has these states. All distances are squared, and a <i>size</i> is a squared norm.
/// </para>
/// </remarks>
internal sealed class OutlierFilter
{
    /// <summary>The number of rejections after which a peer's distance is accepted as normal.</summary>
    public const int MaxRejections = 50;

    /// <summary>The ratio to the usual distance above which a distance is unusual.</summary>
    public const double ManyTimesUsual = 15;

    /// <summary>The ratio to the other model's norm above which a model is huge.</summary>
    public const double ManyTimesNorm = 3;

    /// <summary>The distance, relative to the norm, above which a model is far, if all workers begin with the same one.</summary>
    public const double FarInNorms = 0.5;

    /// <summary>The ratio to the usual distance up to which a change of the model is small.</summary>
    private const double FewTimesUsual = 3;

    /// <summary>The factor by which one size must be further from the normal size than another to be clearly less normal.</summary>
    private const double ClearSizeRatio = 2;

    /// <summary>The square of the distance, relative to the norm, that float32's rounding explains.</summary>
    private const double NegligibleSquared = 1e-6 * 1e-6;

    /// <summary>The square of the distance, relative to the norm, from which a peer that is known to diverge is an outlier.</summary>
    private const double NoticeableSquared = 0.1 * 0.1;

    /// <summary>The sum of the distances, relative to the norm, after which averaging may have changed that norm.</summary>
    private const double MaxDrift = 0.5;

    private readonly bool _isOn;

    /// <summary>The square of the distance, relative to the norm, above which a model is far.</summary>
    private readonly double _farSquared;

    /// <summary>The squared relative rounding error of the model's least precise element type.</summary>
    private readonly double _roundingSquared;

    private readonly DistanceHistory _history = new();
    private readonly OutlierStandings _standings = new();
    private int _usualExchanges;

    /// <summary>The squared norm of this worker's model in normal times.</summary>
    private double _normalSize;

    /// <summary>The sum of the distances that were accepted since then.</summary>
    private double _drift;

    public OutlierFilter(DpwaOptions options, ParameterLayout layout)
    {
        _isOn = options.Policies.OutlierFilter;

        // Independently initialized models are √2 norms apart. Without state transfer, late joiners must be allowed to
        // average.
        double farInNorms = options.Bootstrap == BootstrapSource.None ? 2 : FarInNorms;
        _farSquared = farInNorms * farInNorms;
        _roundingSquared = Math.Pow(layout.Tensors.Max(tensor => tensor.Type.Epsilon()), 2);
    }

    /// <summary>Whether distances can be judged. A worker without a history can only check that values are finite.</summary>
    public bool CanJudge => _isOn && _history.IsRepresentative;

    /// <summary>
    /// The fast path: accepts a model at a normal distance without measuring its norm. Returns false if <see cref="Judge"/>
    /// is needed.
    /// </summary>
    public bool TryAccept(double squared, ulong peer, bool hasJumped = false)
    {
        // Only Judge updates the normal norm. That is due at regular intervals, and whenever the model may have moved far.
        bool mayHaveMoved = hasJumped || _drift > MaxDrift * Math.Sqrt(_normalSize);
        if (mayHaveMoved || _usualExchanges % DistanceHistory.Capacity == 0 || IsBeyond(squared, ManyTimesUsual))
            return false;
        _drift += Math.Sqrt(squared);
        AcceptUsual(squared, peer);
        return true;
    }

    /// <summary>Judges a model before averaging. Every verdict except <see cref="CommitOutcome.Rejected"/> allows the average.</summary>
    public CommitOutcome Judge(in PeerDistance distance, in OutlierEvidence evidence)
    {
        if (!IsUnusual(distance, evidence))
        {
            _normalSize = distance.OwnSize;
            _drift = Math.Sqrt(distance.Squared);
            AcceptUsual(distance.Squared, evidence.Peer);
            return CommitOutcome.Applied;
        }

        if (IsPeerHuge(distance, evidence))
        {
            _standings.Reject(evidence.Peer, countsTowardsExpiry: false);
            return CommitOutcome.Rejected;
        }

        if (IsPeerOutlier(distance, evidence))
        {
            _standings.Reject(evidence.Peer, countsTowardsExpiry: true);
            return CommitOutcome.Rejected;
        }

        return AcceptUnusual(distance, evidence.Peer);
    }

    /// <summary>Records a squared distance and norm as normal. With a one-way method, the verdicts on earlier swaps end.</summary>
    public void Record(double squared, double size)
    {
        _normalSize = size;
        _standings.ReturnAllToNormal();
        Remember(squared);
    }

    /// <summary>Judges the model of a state transfer. It is expected to be far away, so only its norm is checked.</summary>
    public CommitOutcome JudgeStateTransfer(in PeerDistance distance, in OutlierEvidence evidence) =>
        CanJudge && IsPeerHuge(distance, evidence) ? CommitOutcome.Rejected : CommitOutcome.Applied;

    /// <summary>
    /// Judges a model in the final merge, where an outlier cannot recover, so one of the two models is excluded. A worker
    /// gives up its own model only to a majority, or if it has reason to distrust it.
    /// </summary>
    /// <returns>
    /// <see cref="CommitOutcome.Applied"/> to keep both models, <see cref="CommitOutcome.Rejected"/> to exclude the peer's, or
    /// <see cref="CommitOutcome.AppliedToOutlier"/> to exclude this worker's own.
    /// </returns>
    public CommitOutcome JudgeFinal(in PeerDistance distance, in OutlierEvidence evidence)
    {
        // Steps apart excuse a distance, but not that of a model which has jumped away from all others.
        if (!IsUnusual(distance, evidence.HasLoserJumped ? evidence with { StepsApart = 0 } : evidence))
            return CommitOutcome.Applied;

        // The norms are checked first, because a huge model is rejected even if a majority has agreed on it.
        if (evidence.Majority >= 0 && IsOwnHuge(distance))
            return CommitOutcome.AppliedToOutlier;
        if (IsPeerHuge(distance, evidence) && !HasOwnShrunk(evidence))
            return CommitOutcome.Rejected;

        if (evidence.IsAgreed || !IsEitherOutlier(distance, evidence))
            return CommitOutcome.Applied;

        // The models are too far apart to average, so the one that stands for more workers wins.
        return evidence.Majority switch
        {
            > 0 => CommitOutcome.AppliedToOutlier,
            0 when DistrustsOwn(distance, evidence) => CommitOutcome.AppliedToOutlier,
            _ => CommitOutcome.Rejected,
        };
    }

    /// <summary>Returns how many times larger than usual a distance is.</summary>
    public double TimesUsual(double squared) => Math.Sqrt(squared / Math.Max(_history.Median(), _roundingSquared * _normalSize));

    /// <summary>Returns true if a change of the model is as small as the distances between workers, so that averaging absorbs it.</summary>
    public bool IsSmallChange(double squared) =>
        _history.IsRepresentative && squared <= FewTimesUsual * FewTimesUsual * _history.Median();

    /// <summary>Returns true if the peer is to blame for an unusual distance, and may still be rejected for it.</summary>
    private bool IsPeerOutlier(in PeerDistance distance, in OutlierEvidence evidence)
    {
        // If this worker's own model has just jumped, that explains the distance.
        if (evidence.HasJumped)
            return false;

        PeerStanding standing = _standings.Of(evidence.Peer);
        if (standing is PeerStanding.Expired or PeerStanding.Tolerated)
            return false;

        // While an outlier recovers, its norm can fall below a healthy model's, because averaging cancels noise. So a smaller
        // norm clears the peer only if this worker has been an outlier too.
        if (standing == PeerStanding.Rejected)
            return IsPeerLarger(distance) || _standings.Own == OwnStanding.Normal;

        // A diverging worker does harm before it is far away. So the stricter limit applies if it reports a jump, or has been
        // an outlier before.
        if (evidence.PeerHasJumped)
            return IsNoticeable(distance);
        if (!IsPeerLarger(distance))
            return false;
        return standing == PeerStanding.Recovered ? IsNoticeable(distance) : IsFar(distance);
    }

    private void AcceptUsual(double squared, ulong peer)
    {
        _standings.ReturnToNormal(peer);
        _usualExchanges++;
        Remember(squared);
    }

    /// <summary>Accepts a model at an unusual distance, which enters the history unless this worker's model is the outlier.</summary>
    private CommitOutcome AcceptUnusual(in PeerDistance distance, ulong peer)
    {
        if (IsFar(distance) && !IsPeerLarger(distance))
        {
            _standings.CountOwnOutlier();
            if (_standings.Own == OwnStanding.Outlier)
                return CommitOutcome.AppliedToOutlier;
        }

        if (IsOwnHuge(distance))
            return CommitOutcome.AppliedToOutlier;

        Remember(distance.Squared);
        if (_standings.Of(peer) is not (PeerStanding.Expired or PeerStanding.Tolerated))
            return CommitOutcome.Applied;

        _standings.Tolerate(peer);
        _history.Fill(distance.Squared);
        return CommitOutcome.Tolerated;
    }

    /// <summary>Returns true if an unusual distance in the final merge is so large that one model must be excluded.</summary>
    private bool IsEitherOutlier(in PeerDistance distance, in OutlierEvidence evidence)
    {
        // The distance has lasted so long that it is the new normal.
        PeerStanding standing = _standings.Of(evidence.Peer);
        if (standing is PeerStanding.Expired or PeerStanding.Tolerated || _standings.Own == OwnStanding.Tolerated)
            return false;

        // One of the models was still recovering when the training ended.
        if (standing == PeerStanding.Rejected || _standings.Own == OwnStanding.Outlier)
            return IsNoticeable(distance);

        // A jump alone may have been harmless, or a rise of the learning rate, so the other workers must also vote against the model.
        return evidence.HasLoserJumped ? IsNoticeable(distance) : IsFar(distance);
    }

    /// <summary>Returns true if the other workers' models only look huge, because this one alone has just jumped to a tiny norm.</summary>
    private bool HasOwnShrunk(in OutlierEvidence evidence) =>
        evidence is { Majority: > 0, HasJumped: true, PeerHasJumped: false, IsAgreed: false }
        && _standings.Of(evidence.Peer) != PeerStanding.Rejected;

    /// <summary>Breaks a tie in the final merge. Returns true if this worker's model is the one that has diverged.</summary>
    private bool DistrustsOwn(in PeerDistance distance, in OutlierEvidence evidence)
    {
        if (IsLessNormal(distance.OwnSize, distance.PeerSize))
            return true;
        if (IsLessNormal(distance.PeerSize, distance.OwnSize))
            return false;

        // The norms are inconclusive, so the earlier verdicts and jumps decide.
        if (_standings.Of(evidence.Peer) == PeerStanding.Rejected)
            return false;
        return evidence.HasJumped || _standings.Own == OwnStanding.Outlier;
    }

    private static bool IsPeerLarger(in PeerDistance distance) => distance.PeerSize > distance.OwnSize;

    /// <summary>The stricter form of <see cref="IsFar"/>: every far distance is also noticeable.</summary>
    private static bool IsNoticeable(in PeerDistance distance) => distance.Squared > NoticeableSquared * distance.OwnSize;

    private bool IsFar(in PeerDistance distance) => distance.Squared > _farSquared * distance.OwnSize;

    /// <summary>Whether one squared norm is clearly further from the normal one than another.</summary>
    private bool IsLessNormal(double size, double other)
    {
        double deviation = Math.Abs(Math.Log(size / _normalSize));
        double otherDeviation = Math.Abs(Math.Log(other / _normalSize));
        return deviation > otherDeviation + Math.Log(ClearSizeRatio);
    }

    /// <summary>
    /// Whether the peer's norm is many times this worker's. The limit grows with the peer's clock, but with a cap, because
    /// the clock is untrusted.
    /// </summary>
    private bool IsPeerHuge(in PeerDistance distance, in OutlierEvidence evidence)
    {
        const double maxGrowth = 100;
        double times = ManyTimesNorm * Math.Clamp(evidence.ClockRatio, 1, maxGrowth);

        // The comparison is negated so that a NaN counts as huge.
        return !(distance.PeerSize <= times * times * Math.Max(distance.OwnSize, _normalSize));
    }

    private bool IsOwnHuge(in PeerDistance distance) =>
        distance.OwnSize > ManyTimesNorm * ManyTimesNorm * Math.Max(distance.PeerSize, _normalSize);

    /// <summary>
    /// Whether a distance is abnormal. Each step trained apart excuses one usual distance on each side, unless the norm is
    /// huge.
    /// </summary>
    private bool IsUnusual(in PeerDistance distance, in OutlierEvidence evidence)
    {
        if (!IsBeyond(distance.Squared, ManyTimesUsual))
            return false;
        return IsBeyond(distance.Squared, 2 * evidence.StepsApart) || IsPeerHuge(distance, evidence);
    }

    /// <summary>Whether a distance exceeds <paramref name="times"/> the median distance, and cannot be explained by rounding.</summary>
    private bool IsBeyond(double squared, double times)
    {
        double explained = squared / (times * times);
        if (!CanJudge || explained <= _roundingSquared * _normalSize)
            return false;
        return _history.IsAboveMedian(explained);
    }

    private void Remember(double squared)
    {
        // Ignore distances at the level of rounding errors, which are not representative.
        if (squared > NegligibleSquared * _normalSize && double.IsFinite(squared))
            _history.Add(squared);
    }
}
