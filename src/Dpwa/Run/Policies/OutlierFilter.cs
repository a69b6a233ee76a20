using System.Runtime.InteropServices;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Run.Policies;

/// <summary>The outcome of combining a peer's model with this worker's.</summary>
internal enum CommitOutcome
{
    Applied,

    /// <summary>Applied, but it is this worker's own model that is the outlier. In the final merge, the peer's has replaced it.</summary>
    AppliedToOutlier,

    /// <summary>Applied, although the peer's model is an outlier, because its rejection has ended.</summary>
    Tolerated,

    /// <summary>The peer's model is an outlier.</summary>
    Rejected,

    /// <summary>This worker's model was replaced after the plan was made, or has overtaken the model that was to replace it.</summary>
    Superseded,

    /// <summary>Readers hold every snapshot, or the result is not finite.</summary>
    Unwritable,
}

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
}

/// <summary>
/// Rejects models that are corrupt or diverging. A model is an outlier if its distance is many times the usual one, the
/// distance is large relative to the norm, and its norm is the larger of the two.
/// </summary>
/// <remarks>
/// A large distance alone is not enough: after the learning rate rises, healthy models can be 70 times further apart than
/// before, but only by a third of their norm. The outlier still moves half-way to its peer in each exchange, so it
/// recovers. A rejection expires after <see cref="MaxRejections"/> exchanges, unless the model's norm is many times this
/// worker's.
/// </remarks>
internal sealed class OutlierFilter
{
    /// <summary>The number of rejections after which a peer's distance is accepted as normal.</summary>
    public const int MaxRejections = 50;

    /// <summary>The ratios to the usual distance and to this worker's norm above which a model is suspect.</summary>
    public const double ManyTimesUsual = 15, ManyTimesNorm = 3;

    /// <summary>
    /// The minimum number of distances for a verdict. Workers start from the same model, so the first distances are not
    /// representative.
    /// </summary>
    private const int MinHistory = 4;

    /// <summary>The square of the distance, relative to the norm, that float32's rounding explains.</summary>
    private const double Negligible = 1e-6 * 1e-6;

    /// <summary>The square of the distance, relative to the norm, from which a peer that is known to diverge is an outlier.</summary>
    private const double Noticeable = 0.1 * 0.1;

    private readonly bool _isOn;

    /// <summary>The squared threshold for a far model, and the squared rounding error, both relative to the norm.</summary>
    private readonly double _far, _rounding;

    /// <summary>
    /// The recent squared distances. The history is long enough that a model which diverges over ten steps does not shift
    /// the median.
    /// </summary>
    private readonly double[] _history = new double[64];
    private int _count, _sinceMeasured;

    /// <summary>The squared norm of this worker's model in normal times.</summary>
    private double _normalSize;

    /// <summary>
    /// The number of rejections of each peer that has not returned to a normal distance. Each exchange halves an outlier's
    /// distance, and its model stays rejected until it is normal.
    /// </summary>
    private readonly Dictionary<ulong, int> _rejections = [];
    private readonly HashSet<ulong> _formerOutliers = [];

    /// <summary>The number of exchanges for which this worker's own model has been the outlier.</summary>
    private int _asOutlier;

    public OutlierFilter(DpwaOptions options, ParameterLayout layout)
    {
        _isOn = options.Policies.OutlierFilter;

        // Independently initialized models are √2 norms apart. Without state transfer, late joiners must be allowed to
        // average.
        _far = options.Bootstrap == BootstrapSource.None ? 2 * 2 : 0.5 * 0.5;
        _rounding = Math.Pow(layout.Tensors.Max(tensor => tensor.Type.Epsilon()), 2);
    }

    /// <summary>Whether distances can be judged. A worker without a history can only check that values are finite.</summary>
    public bool CanJudge => _isOn && _count >= MinHistory;

    /// <summary>
    /// The fast path: accepts a model at a normal distance without measuring its norm. Returns false if <see cref="Judge"/>
    /// is needed.
    /// </summary>
    public bool TryAccept(double squared, ulong peer, bool hasJumped = false)
    {
        // After a jump, the recorded normal norm may be outdated.
        if (hasJumped || _sinceMeasured % _history.Length == 0 || IsBeyond(squared, ManyTimesUsual))
            return false;
        AcceptUsual(squared, peer);
        return true;
    }

    /// <summary>Judges a model before averaging. Every verdict except <see cref="CommitOutcome.Rejected"/> allows the average.</summary>
    public CommitOutcome Judge(in ModelDistance distance, in OutlierEvidence evidence)
    {
        if (!IsUnusual(distance, evidence))
        {
            _normalSize = distance.OwnSize;
            AcceptUsual(distance.Squared, evidence.Peer);
            return CommitOutcome.Applied;
        }

        bool isFar = IsFar(distance), isLarger = distance.PeerSize > distance.OwnSize;
        bool wasRejected = _rejections.TryGetValue(evidence.Peer, out int rejections);

        // A diverging worker does harm before it is far away, so use a stricter limit if it reports a jump or has been an
        // outlier before.
        bool isKnown = evidence.PeerHasJumped || (isLarger && _formerOutliers.Contains(evidence.Peer));
        bool isDiverging = isKnown && IsNoticeable(distance);

        // While an outlier recovers, its norm can fall below a healthy model's, because averaging cancels noise.
        bool isSuspect = wasRejected ? isLarger || _asOutlier == 0 : (isFar && isLarger) || isDiverging;
        bool isHuge = IsHuge(distance, evidence);
        if (isHuge || (isSuspect && !evidence.HasJumped && rejections < MaxRejections))
        {
            CollectionsMarshal.GetValueRefOrAddDefault(_rejections, evidence.Peer, out _) += isHuge ? 0 : 1;
            _formerOutliers.Add(evidence.Peer);
            return CommitOutcome.Rejected;
        }

        _asOutlier += isFar && !isLarger ? 1 : 0;
        if (IsOwnHuge(distance) || (isFar && !isLarger && _asOutlier <= MaxRejections))
            return CommitOutcome.AppliedToOutlier;
        Remember(distance.Squared);
        if (rejections < MaxRejections)
            return CommitOutcome.Applied;
        _formerOutliers.Remove(evidence.Peer);
        _history.AsSpan().Fill(distance.Squared);
        return CommitOutcome.Tolerated;
    }

    /// <summary>Records a squared distance and norm as normal. With a one-way method, the verdicts on earlier swaps end.</summary>
    public void Record(double squared, double size)
    {
        _normalSize = size;
        _rejections.Clear();
        _asOutlier = 0;
        Remember(squared);
    }

    /// <summary>Judges the model of a state transfer. It is expected to be far away, so only its norm is checked.</summary>
    public CommitOutcome JudgeStateTransfer(in ModelDistance distance, in OutlierEvidence evidence) =>
        CanJudge && IsHuge(distance, evidence) ? CommitOutcome.Rejected : CommitOutcome.Applied;

    /// <summary>
    /// Judges a model in the final merge, where an outlier cannot recover, so one of the two models is excluded. A worker
    /// gives up its own model only to a majority, or if it has reason to distrust it.
    /// </summary>
    public CommitOutcome JudgeFinal(in ModelDistance distance, in OutlierEvidence evidence)
    {
        if (!IsUnusual(distance, evidence))
            return CommitOutcome.Applied;
        if (evidence.Majority >= 0 && IsOwnHuge(distance))
            return CommitOutcome.AppliedToOutlier;
        bool wasRejected = _rejections.TryGetValue(evidence.Peer, out int rejections);
        bool isNewNormal = rejections >= MaxRejections || _asOutlier > MaxRejections;
        bool isNotBack = (wasRejected || _asOutlier > 0) && IsNoticeable(distance);
        bool isOneOutlier = !isNewNormal && !evidence.IsAgreed && (IsFar(distance) || isNotBack);

        // The norms show which model has diverged. If they are inconclusive, use this worker's recent jumps and verdicts.
        bool wasSuspect = (evidence.HasJumped || _asOutlier > 0) && !wasRejected && !IsLessNormal(distance.PeerSize, distance.OwnSize);
        bool distrustsOwn = evidence.Majority == 0 && (wasSuspect || IsLessNormal(distance.OwnSize, distance.PeerSize));
        return IsHuge(distance, evidence) ? CommitOutcome.Rejected
            : !isOneOutlier ? CommitOutcome.Applied
            : evidence.Majority > 0 || distrustsOwn ? CommitOutcome.AppliedToOutlier
            : CommitOutcome.Rejected;
    }

    /// <summary>Returns how many times larger than usual a distance is.</summary>
    public double TimesUsual(double squared) => Math.Sqrt(squared / Math.Max(Median(), _rounding * _normalSize));

    /// <summary>Returns true if a change of the model is as small as the distances between workers, so that averaging absorbs it.</summary>
    public bool IsSmallChange(double squared) => _count >= MinHistory && squared <= 3 * 3 * Median();

    private static bool IsNoticeable(in ModelDistance distance) => distance.Squared > Noticeable * distance.OwnSize;

    private bool IsFar(in ModelDistance distance) => distance.Squared > _far * distance.OwnSize;

    /// <summary>Whether one squared norm is clearly further from the normal one than another.</summary>
    private bool IsLessNormal(double size, double other) =>
        Math.Abs(Math.Log(size / _normalSize)) > Math.Abs(Math.Log(other / _normalSize)) + Math.Log(2);

    /// <summary>
    /// Whether the peer's norm is many times this worker's. The limit grows with the peer's clock, but with a cap, because
    /// the clock is untrusted.
    /// </summary>
    private bool IsHuge(in ModelDistance distance, in OutlierEvidence evidence)
    {
        const double maxGrowth = 100;
        double times = ManyTimesNorm * Math.Clamp(evidence.ClockRatio, 1, maxGrowth);
        return !(distance.PeerSize <= times * times * Math.Max(distance.OwnSize, _normalSize));
    }

    private bool IsOwnHuge(in ModelDistance distance) =>
        distance.OwnSize > ManyTimesNorm * ManyTimesNorm * Math.Max(distance.PeerSize, _normalSize);

    /// <summary>
    /// Whether a distance is abnormal. Each step trained apart excuses one usual distance on each side, unless the norm is
    /// huge.
    /// </summary>
    private bool IsUnusual(in ModelDistance distance, in OutlierEvidence evidence) =>
        IsBeyond(distance.Squared, ManyTimesUsual) && (IsBeyond(distance.Squared, 2 * evidence.StepsApart) || IsHuge(distance, evidence));

    /// <summary>Whether a distance exceeds <paramref name="times"/> the median distance, and cannot be explained by rounding.</summary>
    private bool IsBeyond(double squared, double times)
    {
        double explained = squared / (times * times);
        if (!CanJudge || explained <= _rounding * _normalSize)
            return false;

        // Compare with the median by counting instead of sorting, because this runs in every exchange.
        int larger = 0;
        foreach (double known in History)
            larger += known >= explained ? 1 : 0;
        return History.Length - larger > History.Length / 2;
    }

    private void AcceptUsual(double squared, ulong peer)
    {
        _rejections.Remove(peer);
        _asOutlier = 0;
        _sinceMeasured++;
        Remember(squared);
    }

    private void Remember(double squared)
    {
        // Ignore distances at the level of rounding errors, which are not representative.
        if (squared > Negligible * _normalSize && double.IsFinite(squared))
            _history[_count++ % _history.Length] = squared;
    }

    private ReadOnlySpan<double> History => _history.AsSpan(0, Math.Min(_count, _history.Length));

    /// <summary>Returns the median of the last squared distances.</summary>
    private double Median()
    {
        Span<double> sorted = stackalloc double[History.Length];
        History.CopyTo(sorted);
        sorted.Sort();
        return sorted.IsEmpty ? 0 : sorted[sorted.Length / 2];
    }
}
