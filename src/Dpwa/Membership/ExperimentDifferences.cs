namespace Dpwa.Membership;

/// <summary>The one comparison of two experiments, whether they come from a peer, a relay or a checkpoint.</summary>
/// <remarks>Only the fingerprints that both sides have are compared. Both sides reach the same verdict.</remarks>
internal sealed class ExperimentDifferences
{
    /// <summary>A program may round what it derives from its batch size, as YOLO does with its accumulation.</summary>
    private const double MaxRatioPerBatchRatio = 2;

    /// <summary>The settings travel in single precision.</summary>
    private const double Rounding = 1e-5;

    private readonly List<(Fingerprint Own, string Text)> _all = [];

    /// <summary>The factor by which the batches differ.</summary>
    private readonly double _batchRatio = 1;

    /// <summary>The largest factor by which a learning rate or a weight decay differs.</summary>
    private readonly double _rateRatio = 1;

    public ExperimentDifferences(Fingerprint[] own, Fingerprint[] theirs)
    {
        foreach (Fingerprint mine in own)
        {
            Fingerprint? other = Array.Find(theirs, one => one.Key == mine.Key);
            if (other is null || mine.DifferenceFrom(other) is not { } text)
                continue;
            if (mine.Kind == FingerprintKind.Batch)
                _batchRatio = Math.Max(_batchRatio, mine.RatioTo(other));
            if (mine.Kind is FingerprintKind.LearningRate or FingerprintKind.WeightDecay)
                _rateRatio = Math.Max(_rateRatio, mine.RatioTo(other));
            if (!RepeatsEarlierDifference(mine))
                _all.Add((mine, text));
            HasOtherData |= mine.IsData;
        }
    }

    public bool IsEmpty => _all.Count == 0;

    /// <summary>Whether the samples that the workers divide differ, or their order does.</summary>
    public bool HasOtherData { get; }

    public bool HasOtherSettings => Has(FingerprintKind.Setting) || Has(FingerprintKind.LearningRate) || Has(FingerprintKind.WeightDecay);

    /// <summary>Returns true if the base models differ. In a later training, they may be the inexact results of an earlier one.</summary>
    /// <param name="training">The number of the training in its program, from 1.</param>
    public bool HasOtherBase(int training) => Has(FingerprintKind.FrozenWeights) && training == 1;

    /// <summary>Returns true if two workers with these differences must not train one model; otherwise, false.</summary>
    /// <param name="training">The number of the training in its program, from 1.</param>
    /// <param name="acceptsOtherData">Whether the user has accepted that the data differ.</param>
    public bool AreIncompatible(int training, bool acceptsOtherData)
    {
        if (HasOtherBase(training) || (HasOtherData && !acceptsOtherData))
            return true;
        if (Has(FingerprintKind.Setting))
            return true;

        // Workers may use different batch sizes, and a program may derive its learning rate and its weight decay from its batch size.
        double allowedRatio = Has(FingerprintKind.Batch) ? MaxRatioPerBatchRatio * _batchRatio * (1 + Rounding) : 1;
        return _rateRatio > allowedRatio;
    }

    /// <summary>Returns a phrase such as "its betas (0.8 instead of 0.9)", which is empty if only the batches differ.</summary>
    /// <param name="withFrozenWeights">false to name only the settings.</param>
    public string Describe(bool withFrozenWeights = true)
    {
        IEnumerable<string> texts = _all
            .Where(one => one.Own.Kind != FingerprintKind.Batch)
            .Where(one => withFrozenWeights || one.Own.Kind != FingerprintKind.FrozenWeights)
            .Select(one => one.Text);
        return string.Join(" and in ", texts);
    }

    /// <summary>This avoids LINQ, because it runs for each message of a peer.</summary>
    private bool Has(FingerprintKind kind)
    {
        foreach ((Fingerprint own, _) in _all)
        {
            if (own.Kind == kind)
                return true;
        }

        return false;
    }

    /// <summary>One frozen matrix or field of the data stands for all, and "betas by group" adds nothing to "betas".</summary>
    private bool RepeatsEarlierDifference(Fingerprint next)
    {
        if (next.IsData)
            return HasOtherData;
        if (next.Kind != FingerprintKind.Setting)
            return Has(next.Kind);
        return _all.Exists(one => one.Own.Kind == next.Kind && next.Name.StartsWith(one.Own.Name, StringComparison.Ordinal));
    }
}
