using System.Runtime.InteropServices;
using Dpwa.Averaging;

namespace Dpwa.Policies;

/// <summary>The verdict on two models that are about to be combined.</summary>
internal enum Verdict
{
    Accept,

    /// <summary>The peer is still an outlier, but its rejection has ended.</summary>
    Tolerate,
    PeerIsOutlier,
    OwnIsOutlier,
}

/// <summary>The facts about a peer that may explain how far away its model is.</summary>
/// <param name="Peer">The id of the peer.</param>
/// <param name="StepsApart">The number of steps for which the two models have been trained without each other.</param>
/// <param name="ClockRatio">The peer's clock divided by this worker's.</param>
/// <param name="HasJumped">Whether this worker has reason to distrust its own model; see <see cref="JumpDetector"/>.</param>
internal readonly record struct Encounter(ulong Peer, double StepsApart = 0, double ClockRatio = 1, bool HasJumped = false)
{
    /// <summary>Whether the peer says that it has jumped.</summary>
    public bool PeerHasJumped { get; init; }

    /// <summary>Whether the distance lacks differences that were too large to be quantized.</summary>
    public bool MayBeFurther { get; init; }

    /// <summary>
    /// Whether the distance may only seem usual after a jump, because a difference that is too large to be quantized counts as 0. This
    /// worker's norm must then not become the normal one.
    /// </summary>
    public bool MayHideJump => HasJumped && MayBeFurther;

    /// <summary>Whether the model is a mean of several workers in the final merge that has already considered this worker's.</summary>
    public bool IsAgreed { get; init; }

    /// <summary>In the final merge, how many more workers the peer's mean includes than this worker's; negative for fewer.</summary>
    public int Majority { get; init; }
}

/// <summary>
/// Decides whether a model is rejected, because one of its numbers is damaged or its training diverges. An outlier is many times further
/// away than usual, far away for its size, and the larger one of the two models.
/// </summary>
/// <remarks>
/// A large step alone is no reason: after a rise of the learning rate, healthy models are up to 70 times further apart than before, but
/// only by a third of their size. The outlier still moves half-way to its peer in each exchange, so it comes back. A rejection ends after
/// <see cref="MaxRejections"/> exchanges, unless the model has many times this worker's norm.
/// </remarks>
internal sealed class OutlierFilter
{
    /// <summary>The number of rejections after which a peer's distance is its new normal.</summary>
    public const int MaxRejections = 50;

    /// <summary>The ratios of distances and of norms that count as many times.</summary>
    public const double ManyTimesUsual = 15, ManyTimesNorm = 3;

    /// <summary>Workers start from the same model, so their first distances say little.</summary>
    private const int MinHistory = 4;

    /// <summary>The square of the distance, relative to the norm, that float32's rounding explains.</summary>
    private const double Negligible = 1e-6 * 1e-6;

    /// <summary>The square of the distance, relative to the norm, from which a peer that is known to diverge is an outlier.</summary>
    private const double Noticeable = 0.1 * 0.1;

    private readonly bool _isOn;

    /// <summary>The squares of the distance that is far, and of one unit of rounding, both relative to the norm.</summary>
    private readonly double _far, _rounding;

    /// <summary>A diverging model may need ten steps until it is far away. Its distances must not become the usual ones by then.</summary>
    private readonly double[] _history = new double[64];
    private int _count, _sinceMeasured;

    /// <summary>The squared norm of this worker's model in normal times.</summary>
    private double _normalSize;

    /// <summary>
    /// The peers that are not back at a usual distance, with their rejections. A bad model comes back by half of the way at a time, and
    /// is of no use before it has arrived.
    /// </summary>
    private readonly Dictionary<ulong, int> _rejections = [];
    private readonly HashSet<ulong> _formerOutliers = [];

    /// <summary>The number of exchanges for which this worker's own model has been the outlier.</summary>
    private int _asOutlier;

    public OutlierFilter(DpwaOptions options, ParameterLayout layout)
    {
        _isOn = options.Policies.OutlierFilter;

        // Independent weights are √2 norms apart. Without takeovers, late workers must be allowed to average theirs.
        _far = options.Bootstrap == BootstrapSource.None ? 2 * 2 : 0.5 * 0.5;
        _rounding = Math.Pow(layout.Tensors.Where(tensor => !tensor.IsOptimizerState).Max(tensor => tensor.Type.Epsilon()), 2);
    }

    /// <summary>Whether distances can be judged. A worker without a history can only check that values are finite.</summary>
    public bool CanJudge => _isOn && _count >= MinHistory;

    /// <summary>Accepts a model at a usual distance, which needs no second pass over it. Returns false if it must be judged.</summary>
    public bool TryAccept(double squared, ulong peer, bool hasJumped = false)
    {
        // After a jump, the norm that was normal may be no longer.
        if (hasJumped || _sinceMeasured % _history.Length == 0 || IsBeyond(squared, ManyTimesUsual))
            return false;
        AcceptUsual(squared, peer);
        return true;
    }

    /// <summary>
    /// Judges a model that is about to be averaged. All verdicts but <see cref="Verdict.PeerIsOutlier"/> let that happen.
    /// </summary>
    public Verdict Judge(in ModelDistance distance, in Encounter encounter)
    {
        if (!IsUnusual(distance, encounter))
        {
            if (!encounter.MayHideJump || _normalSize == 0)
                _normalSize = distance.OwnSize;
            AcceptUsual(distance.Squared, encounter.Peer);
            return Verdict.Accept;
        }

        bool isFar = IsFar(distance), isLarger = distance.PeerSize > distance.OwnSize;
        bool wasRejected = _rejections.TryGetValue(encounter.Peer, out int rejections);

        // A diverging worker does harm before it is far away. Only it knows that it has jumped, and one that has diverged will again.
        bool isKnown = encounter.PeerHasJumped || (isLarger && _formerOutliers.Contains(encounter.Peer));
        bool isDiverging = isKnown && IsNoticeable(distance);

        // On its way back, an outlier can become smaller than a healthy model, because noise cancels out.
        bool isSuspect = wasRejected ? isLarger || _asOutlier == 0 : (isFar && isLarger) || isDiverging;
        bool isHuge = IsHuge(distance, encounter);
        if (isHuge || (isSuspect && !encounter.HasJumped && rejections < MaxRejections))
        {
            CollectionsMarshal.GetValueRefOrAddDefault(_rejections, encounter.Peer, out _) += isHuge ? 0 : 1;
            _formerOutliers.Add(encounter.Peer);
            return Verdict.PeerIsOutlier;
        }

        _asOutlier += isFar && !isLarger ? 1 : 0;
        if (IsOwnHuge(distance) || (isFar && !isLarger && _asOutlier <= MaxRejections))
            return Verdict.OwnIsOutlier;
        Remember(distance.Squared);
        if (rejections < MaxRejections)
            return Verdict.Accept;
        _formerOutliers.Remove(encounter.Peer);
        _history.AsSpan().Fill(distance.Squared);
        return Verdict.Tolerate;
    }

    /// <summary>Counts another rejection of a peer. Returns false if it has had enough of them.</summary>
    public bool TryRejectAgain(ulong peer) =>
        _rejections.TryGetValue(peer, out int rejections) && rejections < MaxRejections && ++_rejections[peer] > 0;

    /// <summary>
    /// Judges a model that is about to be taken over. It is far away by nature, and its norm may have grown with its steps.
    /// </summary>
    public Verdict JudgeStateTransfer(in ModelDistance distance, in Encounter encounter) =>
        CanJudge && IsHuge(distance, encounter) ? Verdict.PeerIsOutlier : Verdict.Accept;

    /// <summary>
    /// Judges a model in the final merge, where nothing brings an outlier back, so one of the two is left out. A worker gives up its own
    /// model only to more workers, or if it has reason to distrust it.
    /// </summary>
    public Verdict JudgeFinal(in ModelDistance distance, in Encounter encounter)
    {
        if (!IsUnusual(distance, encounter))
            return Verdict.Accept;
        if (encounter.Majority >= 0 && IsOwnHuge(distance))
            return Verdict.OwnIsOutlier;
        bool wasRejected = _rejections.TryGetValue(encounter.Peer, out int rejections);
        bool isNewNormal = rejections >= MaxRejections || _asOutlier > MaxRejections;
        bool isNotBack = (wasRejected || _asOutlier > 0) && IsNoticeable(distance);
        bool isOneOutlier = !isNewNormal && !encounter.IsAgreed && (IsFar(distance) || isNotBack);

        // The norms tell which model has moved. If they do not, this worker's last steps and exchanges do.
        bool wasUnwell = (encounter.HasJumped || _asOutlier > 0) && !wasRejected && !IsLessNormal(distance.PeerSize, distance.OwnSize);
        bool distrustsOwn = encounter.Majority == 0 && (wasUnwell || IsLessNormal(distance.OwnSize, distance.PeerSize));
        return IsHuge(distance, encounter) ? Verdict.PeerIsOutlier
            : !isOneOutlier ? Verdict.Accept
            : encounter.Majority > 0 || distrustsOwn ? Verdict.OwnIsOutlier
            : Verdict.PeerIsOutlier;
    }

    /// <summary>
    /// Returns true if a peer's second moments are many times as large as this worker's. Adam hides a gradient that is much too large in
    /// them, and would take tiny steps for thousands more. The peer still averages with this worker's, so they shrink.
    /// </summary>
    public bool RejectsOptimizerState(in ModelDistance moments) => RejectsNorm(moments.PeerSize, moments.OwnSize);

    /// <summary>Returns true if a peer's squared norm is that of many times an expected norm; otherwise, false.</summary>
    public bool RejectsNorm(double size, double expected) => _isOn && !(size <= ManyTimesNorm * ManyTimesNorm * expected);

    /// <summary>Returns how many times larger than usual a distance is.</summary>
    public double TimesUsual(double squared) => Math.Sqrt(squared / Math.Max(Median(), _rounding * _normalSize));

    /// <summary>Returns true if a change of the model is as small as the distances between workers, so that averaging absorbs it.</summary>
    public bool IsSmallChange(double squared) => _count >= MinHistory && squared <= 3 * 3 * Median();

    private static bool IsNoticeable(in ModelDistance distance) => distance.Squared > Noticeable * distance.OwnSize;

    private bool IsFar(in ModelDistance distance) => distance.Squared > _far * distance.OwnSize;

    /// <summary>Whether one squared norm is clearly further from the normal one than another.</summary>
    private bool IsLessNormal(double size, double other) =>
        Math.Abs(Math.Log(size / _normalSize)) > Math.Abs(Math.Log(other / _normalSize)) + Math.Log(2);

    /// <summary>Whether the peer's norm is many times this worker's. It may have grown with its steps, but a clock proves little.</summary>
    private bool IsHuge(in ModelDistance distance, in Encounter encounter)
    {
        const double maxGrowth = 100;
        double times = ManyTimesNorm * Math.Clamp(encounter.ClockRatio, 1, maxGrowth);
        return !(distance.PeerSize <= times * times * Math.Max(distance.OwnSize, _normalSize));
    }

    private bool IsOwnHuge(in ModelDistance distance) =>
        distance.OwnSize > ManyTimesNorm * ManyTimesNorm * Math.Max(distance.PeerSize, _normalSize);

    /// <summary>Each step without the other may add about a usual distance on either side. That does not excuse a huge norm.</summary>
    private bool IsUnusual(in ModelDistance distance, in Encounter encounter) =>
        IsBeyond(distance.Squared, ManyTimesUsual) && (IsBeyond(distance.Squared, 2 * encounter.StepsApart) || IsHuge(distance, encounter));

    /// <summary>Whether a distance is more than so many times the usual one, and than rounding explains.</summary>
    private bool IsBeyond(double squared, double times)
    {
        double explained = squared / (times * times);
        if (!CanJudge || explained <= _rounding * _normalSize)
            return false;

        // Compares with the median without sorting, because each exchange does it.
        int larger = 0;
        foreach (double known in History)
            larger += known >= explained ? 1 : 0;
        return History.Length - larger > History.Length / 2;
    }

    private void AcceptUsual(double squared, ulong peer)
    {
        _rejections.Remove(peer);
        (_asOutlier, _sinceMeasured) = (0, _sinceMeasured + 1);
        Remember(squared);
    }

    private void Remember(double squared)
    {
        // Models that are equal but for rounding errors do not tell how far apart models usually are.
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
