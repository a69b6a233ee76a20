using System.Numerics.Tensors;

namespace Dpwa.Policies;

/// <summary>
/// Detects non-IID data. Each worker then steps towards its own data, and gossip pulls it back, so the correction is consistently biased.
/// With IID data, the correction is noise.
/// </summary>
internal sealed class NonIidDetector(bool isOn)
{
    /// <summary>The number of corrections that the running mean covers, and how many it needs to say anything.</summary>
    private const int Window = 150, MinCount = 40;

    /// <summary>
    /// The threshold of ‖mean correction‖² / mean ‖correction‖². With LeNet, the ratio is 0.02 for IID data, and from 0.2 to 0.5 if each
    /// worker has its own classes. Quantization errors are noise too, and make it smaller.
    /// </summary>
    private const double Threshold = 0.12, QuantizedThreshold = 0.05;

    /// <summary>Noise alone gives a ratio of up to this number divided by the count, because momentum makes corrections alike.</summary>
    private const double Chance = 8;

    /// <summary>
    /// The number of steps without a verdict after a disturbance: gossip also pulls back a worker whose learning rate is suddenly wrong.
    /// </summary>
    private const int CalmSteps = 200;

    /// <summary>The number of samples that are counted together. With fragments, a correction has news for only some of them.</summary>
    private const int GroupSize = 64;

    private float[] _mean = [];
    private (double Squared, int Count)[] _groups = [];
    private int _disturbed, _suspected;
    private bool _isBiased, _isQuantized;

    /// <summary>Whether this worker's own corrections are biased. Peers are told.</summary>
    public bool SeesBias => _isBiased && _disturbed == 0;

    /// <summary>
    /// Whether the last peer sees a bias. The peers of a straggler do so long before itself, because they take more steps.
    /// </summary>
    public bool PeerSeesBias { get; private set; }

    /// <summary>Whether the data seem to be non-IID. If only this worker sees a bias, something is wrong with it.</summary>
    public bool IsNonIid => SeesBias && PeerSeesBias;

    /// <summary>Whether this worker or a peer has recently seen a bias.</summary>
    public bool IsSuspected => _suspected > 0;

    /// <summary>Notes a step, with a sample of the correction that gossip had applied before it.</summary>
    public void Stepped(ReadOnlySpan<float> correction)
    {
        _disturbed = Math.Max(0, _disturbed - 1);
        if (isOn && TensorPrimitives.SumOfSquares(correction) is > 0 and < float.PositiveInfinity)
            _isBiased = IsBiasedAfter(correction);
        _suspected = SeesBias || PeerSeesBias ? MinCount : Math.Max(0, _suspected - 1);
    }

    /// <summary>Notes an exchange.</summary>
    public void Exchanged(bool peerSeesBias, bool isQuantized) => (PeerSeesBias, _isQuantized) = (isOn && peerSeesBias, isQuantized);

    /// <summary>Notes a sudden step or an outlier.</summary>
    public void Disturbed() => _disturbed = CalmSteps;

    private bool IsBiasedAfter(ReadOnlySpan<float> correction)
    {
        if (_mean.Length == 0)
            (_mean, _groups) = (new float[correction.Length], new (double, int)[(correction.Length - 1) / GroupSize + 1]);
        (double bias, double total, double byChance) = (0, 0, 0);
        for (int group = 0, at = 0; group < _groups.Length; group++, at += GroupSize)
        {
            Span<float> mean = _mean.AsSpan(at, Math.Min(GroupSize, _mean.Length - at));
            (double squared, int count) = _groups[group];
            if (TensorPrimitives.SumOfSquares(correction.Slice(at, mean.Length)) is var news and > 0)
            {
                count = Math.Min(count + 1, Window);
                TensorPrimitives.Lerp(mean, correction.Slice(at, mean.Length), 1f / count, mean);
                _groups[group] = (squared += (news - squared) / count, count);
            }

            if (count < MinCount)
                continue;
            bias += TensorPrimitives.SumOfSquares<float>(mean);
            (total, byChance) = (total + squared, byChance + squared * Chance / count);
        }

        // The remedies make the bias smaller, which must not turn them off again.
        double threshold = (_isQuantized ? QuantizedThreshold : Threshold) * total;
        return bias > (_isBiased ? threshold / 2 : Math.Max(threshold, byChance));
    }
}
