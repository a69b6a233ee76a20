using System.Numerics.Tensors;

namespace Dpwa.Policies;

/// <summary>Detects non-IID data from a consistent bias in the gossip corrections.</summary>
/// <remarks>
/// With non-IID data, each worker steps towards its own data, and gossip always pulls it back in the same direction. With
/// IID data, the correction is noise plus a multiple of the model's movement, because a faster worker is pulled back along
/// the common path, and a slower one forward. So only the part of the mean correction that this does not explain counts as
/// bias.
/// <para>
/// A <i>correction</i> is the change that gossip makes to the weights, and a <i>sample</i> is one of the weights that
/// are watched. <see cref="WorkerPolicies"/> calls the detector under its lock.
/// </para>
/// </remarks>
internal sealed class NonIidDetector(bool isOn)
{
    /// <summary>The number of corrections in the running mean.</summary>
    private const int Window = 150;

    /// <summary>The minimum number of corrections for a verdict.</summary>
    private const int MinCount = 40;

    /// <summary>
    /// The threshold of ‖bias‖² / mean ‖correction‖². With LeNet, the ratio is 0.02 for IID data, and from 0.2 to 0.5 if each
    /// worker has its own classes.
    /// </summary>
    private const double Threshold = 0.12;

    /// <summary>
    /// The threshold is at least Chance / (Chance + count), because momentum makes successive corrections alike. With momentum 0.9,
    /// noise alone gives a ratio of 0.36 after 40 corrections and 0.17 after 100. This limit is at least 1.5 times as high.
    /// </summary>
    private const double Chance = 48;

    /// <summary>
    /// The maximum ratio of a worker's speed to the model's. Without a limit, a model that hardly moves could explain any correction.
    /// </summary>
    private const double MaxSpeed = 10;

    /// <summary>
    /// The relative tolerance for speed differences between parameters. Adam scales each by its gradient noise, which
    /// depends on the batch size.
    /// </summary>
    private const float SpeedTolerance = 0.25f;

    /// <summary>
    /// The ratio of step times above which a peer counts as a straggler. It exceeds jitter, so two workers never both defer
    /// to the other.
    /// </summary>
    private const double SlowerRatio = 2;

    /// <summary>
    /// The number of steps without a verdict after a disturbance: gossip also pulls back a worker whose learning rate is suddenly wrong.
    /// </summary>
    private const int CalmSteps = 200;

    /// <summary>The number of samples that share one count. A correction may update only some of the samples.</summary>
    private const int GroupSize = 64;

    // Steps are summed from one correction to the next, so that both means cover the same time.
    private float[] _meanCorrection = [];
    private float[] _meanSteps = [];
    private float[] _stepsSinceCorrection = [];
    private (double SquaredCorrection, double SquaredSteps, int Count)[] _groups = [];

    /// <summary>The number of steps until a bias counts again after a disturbance.</summary>
    private int _calmStepsLeft;

    /// <summary>The number of steps for which a straggler's report of a bias is still trusted.</summary>
    private int _stragglerBiasStepsLeft;

    private bool _isBiased;

    /// <summary>Whether this worker's own corrections are biased. Peers are told.</summary>
    public bool SeesBias => _isBiased && _calmStepsLeft == 0;

    /// <summary>Whether the last peer reported a bias.</summary>
    private bool PeerSeesBias { get; set; }

    /// <summary>
    /// Whether the data seem to be non-IID. A peer must agree, because a bias on one worker alone suggests a fault on that
    /// worker.
    /// </summary>
    public bool IsNonIid => SeesBias && PeerSeesBias;

    /// <summary>Records a step, with samples of it and of the correction that gossip had applied before it.</summary>
    public void Stepped(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        _calmStepsLeft = Math.Max(0, _calmStepsLeft - 1);
        _stragglerBiasStepsLeft = Math.Max(0, _stragglerBiasStepsLeft - 1);
        if (isOn)
            Measure(step, correction);
    }

    /// <summary>Records an exchange.</summary>
    /// <param name="peerSeesBias">Whether the peer sees a bias.</param>
    /// <param name="peerSlowdown">The peer's step time divided by this worker's; null if it is unknown.</param>
    public void Exchanged(bool peerSeesBias, double? peerSlowdown)
    {
        PeerSeesBias = isOn && peerSeesBias;
        if (peerSlowdown > SlowerRatio)
            _stragglerBiasStepsLeft = PeerSeesBias ? MinCount : 0;
    }

    /// <summary>Records a sudden step or an outlier.</summary>
    public void Disturbed() => _calmStepsLeft = CalmSteps;

    private void Measure(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        if (_groups.Length == 0)
        {
            _meanCorrection = new float[step.Length];
            _meanSteps = new float[step.Length];
            _stepsSinceCorrection = new float[step.Length];
            _groups = new (double, double, int)[(step.Length - 1) / GroupSize + 1];
        }

        if (TensorPrimitives.SumOfSquares(correction) is > 0 and < float.PositiveInfinity)
        {
            for (int group = 0; group < _groups.Length; group++)
                Add(group, correction[SamplesOf(group)]);
            _isBiased = IsBiased();
        }

        TensorPrimitives.Add(_stepsSinceCorrection, step, _stepsSinceCorrection);
    }

    private Range SamplesOf(int group) => (group * GroupSize)..Math.Min((group + 1) * GroupSize, _stepsSinceCorrection.Length);

    /// <summary>Adds a group's correction, if it has one, and the steps since its last one to the running means.</summary>
    private void Add(int group, ReadOnlySpan<float> correction)
    {
        float corrected = TensorPrimitives.SumOfSquares(correction);
        if (corrected == 0)
            return;
        Range samples = SamplesOf(group);
        Span<float> steps = _stepsSinceCorrection.AsSpan(samples);
        Span<float> meanSteps = _meanSteps.AsSpan(samples);
        Span<float> mean = _meanCorrection.AsSpan(samples);
        float stepped = TensorPrimitives.SumOfSquares<float>(steps);
        if (stepped < float.PositiveInfinity)
        {
            ref (double SquaredCorrection, double SquaredSteps, int Count) sums = ref _groups[group];
            sums.Count = Math.Min(sums.Count + 1, 3 * Window);
            float weight = 1f / Math.Min(sums.Count, Window);
            TensorPrimitives.Lerp(mean, correction, weight, mean);
            TensorPrimitives.Lerp(meanSteps, steps, weight, meanSteps);
            sums.SquaredCorrection += weight * (corrected - sums.SquaredCorrection);
            sums.SquaredSteps += weight * (stepped - sums.SquaredSteps);
        }

        steps.Clear();
    }

    /// <summary>Compares the bias with its threshold, over all groups that have had enough corrections.</summary>
    private bool IsBiased()
    {
        double correctionSquared = 0;
        double correctionDotSteps = 0;
        double stepsSquared = 0;
        double corrections = 0;
        double steps = 0;
        for (int group = 0; group < _groups.Length; group++)
        {
            (double squaredCorrection, double squaredSteps, int count) = _groups[group];
            if (count < MinCount)
                continue;
            ReadOnlySpan<float> meanCorrection = _meanCorrection.AsSpan(SamplesOf(group));
            ReadOnlySpan<float> meanSteps = _meanSteps.AsSpan(SamplesOf(group));
            correctionSquared += TensorPrimitives.Dot(meanCorrection, meanCorrection);
            correctionDotSteps += TensorPrimitives.Dot(meanCorrection, meanSteps);
            stepsSquared += TensorPrimitives.Dot(meanSteps, meanSteps);

            // Hysteresis: the remedies reduce the bias, which must not switch them off again.
            double factor = _isBiased ? 0.5 : Math.Max(1, Chance / (Chance + count) / Threshold);
            corrections += factor * squaredCorrection;
            steps += factor * squaredSteps;
        }

        // A much faster worker drags the model towards its own data and cannot distinguish that from speed, so it trusts a
        // straggler that reports a bias.
        double along = stepsSquared + correctionDotSteps;
        double moved = stepsSquared + 2 * correctionDotSteps + correctionSquared;
        double bias = _stragglerBiasStepsLeft > 0 ? correctionSquared : BeyondSpeed(along, moved);

        // A straggler's corrections are mostly the steps of its peers, so its own steps are the scale of its bias.
        return bias > Threshold * Math.Min(corrections, steps);
    }

    /// <summary>
    /// Returns the squared norm of the part of the mean correction c that speed cannot explain. With the mean steps s, the model moves by
    /// m = s + c. With IID data, s = speed · m for some speed ≥ 0, so the rest is s − speed · m.
    /// </summary>
    /// <param name="along">The dot product of s and m.</param>
    /// <param name="moved">The squared norm of m.</param>
    private double BeyondSpeed(double along, double moved)
    {
        float speed = moved > 0 ? (float)Math.Clamp(along / moved, 0, MaxSpeed) : 1;

        // Like the higher threshold, the tolerance applies only before detection, to prevent false positives.
        float tolerance = _isBiased ? 0 : SpeedTolerance * Math.Min(speed, 1);
        double sum = 0;
        Span<float> buffer = stackalloc float[2 * GroupSize];
        for (int group = 0; group < _groups.Length; group++)
        {
            if (_groups[group].Count < MinCount)
                continue;
            ReadOnlySpan<float> meanSteps = _meanSteps.AsSpan(SamplesOf(group));
            Span<float> movement = buffer[..meanSteps.Length];
            Span<float> rest = buffer[^meanSteps.Length..];
            TensorPrimitives.Add(meanSteps, _meanCorrection.AsSpan(SamplesOf(group)), movement);
            TensorPrimitives.MultiplyAdd(movement, -speed, meanSteps, rest);

            // rest = max(0, |rest| − tolerance · |m|)
            TensorPrimitives.Abs(rest, rest);
            TensorPrimitives.Abs(movement, movement);
            TensorPrimitives.MultiplyAdd(movement, -tolerance, rest, rest);
            TensorPrimitives.Max(rest, 0, rest);
            sum += TensorPrimitives.SumOfSquares<float>(rest);
        }

        return sum;
    }
}
