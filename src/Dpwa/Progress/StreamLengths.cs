namespace Dpwa.Progress;

/// <summary>
/// The lengths of a stream's shards, as far as workers have reached their ends, and the number of samples that the plan takes from each.
/// </summary>
/// <remarks>
/// The length of a stream is known only once a worker has read it to its end. That length then spreads with the
/// <see cref="Ledger"/>, which owns this object. The <see cref="Total"/> is the plan's estimate until all shards have
/// ended, and the limit of each shard is computed again whenever a length arrives.
/// </remarks>
internal sealed class StreamLengths
{
    /// <summary>The length of a shard whose end no worker has reached.</summary>
    public const long Unknown = -1;

    private long[] _lengths = [];
    private long[] _limits = [];
    private TrainingPlan _plan;

    /// <summary>The number of samples in one pass over each shard, or <see cref="Unknown"/>.</summary>
    public ReadOnlySpan<long> Lengths => _lengths;

    /// <summary>The number of samples in one pass over the whole stream; null until all lengths are known.</summary>
    public long? Sum { get; private set; }

    /// <summary>The number of samples of the plan.</summary>
    public long Total { get; private set; }

    /// <summary>Returns the number of samples that the plan takes from a shard, counted through all passes.</summary>
    public long LimitOf(int shard) => _limits[shard];

    /// <summary>Starts a plan with no lengths known.</summary>
    public void Begin(in TrainingPlan plan)
    {
        _plan = plan;
        if (_lengths.Length != plan.Shards)
        {
            _lengths = new long[plan.Shards];
            _limits = new long[plan.Shards];
        }

        Array.Fill(_lengths, Unknown);
        RecomputeLimits();
    }

    /// <summary>Records the length of a shard. If workers disagree, the greatest length wins.</summary>
    public void Add(int shard, long length)
    {
        _lengths[shard] = Math.Max(_lengths[shard], length);
        RecomputeLimits();
    }

    /// <summary>Adds the lengths that are known for the same shards.</summary>
    public void Join(ReadOnlySpan<long> lengths)
    {
        for (int shard = 0; shard < _lengths.Length; shard++)
            _lengths[shard] = Math.Max(_lengths[shard], lengths[shard]);
        RecomputeLimits();
    }

    private void RecomputeLimits()
    {
        Sum = _lengths.AsSpan().Contains(Unknown) ? null : _lengths.Sum();
        Total = Sum switch
        {
            0 => 0,
            { } sum when _plan.Terms.Unit == LengthUnit.Epochs => InAllEpochs(sum),
            _ => _plan.Total,
        };
        for (int shard = 0; shard < _lengths.Length; shard++)
            _limits[shard] = LimitFor(_lengths[shard]);
    }

    private long LimitFor(long length)
    {
        if (length == Unknown)
            return Total;

        // Once all lengths are known, each shard contributes in proportion to its length.
        if (Sum is > 0 and { } sum)
            return (long)(((Int128)Total * length + sum - 1) / sum);

        // Until then, no second pass begins unless the plan is known to need it, so that a plan of one pass reads every sample.
        return _plan.Terms.Unit == LengthUnit.Epochs ? InAllEpochs(length) : length;
    }

    private long InAllEpochs(long length) => (long)Math.Min(TrainingPlan.MaxSamples, Math.Ceiling(_plan.Terms.Length * length));
}
