namespace Dpwa.Progress;

/// <summary>Writes a new plan into a ledger, and carries over the steps that the model already contains.</summary>
/// <remarks>
/// If only the length of the run has changed, as when a user resumes for more epochs, the old plan is <i>extended</i>
/// and keeps its stripes and its order of samples. If the data differ, or the model has no plan yet, it is <i>replaced</i>.
/// </remarks>
/// <param name="request">The training that the program has asked for.</param>
/// <param name="ledger">The ledger to change.</param>
/// <param name="rank">The rank of this worker, which becomes the plan's creator.</param>
internal sealed class PlanBuilder(PlanRequest request, Ledger ledger, int rank)
{
    /// <summary>
    /// A data set whose size has changed by at most this fraction counts as the same one, with a few samples added or removed.
    /// </summary>
    private const double SlightChange = 0.1;

    private readonly TrainingPlan _oldPlan = ledger.Plan;

    /// <summary>Extends or replaces the plan. Call it once.</summary>
    /// <param name="worldSize">The creator's world size.</param>
    /// <param name="exchangeEvery">The number of steps from one exchange to the next.</param>
    /// <param name="clock">The mean number of steps so far.</param>
    public void Build(int worldSize, int exchangeEvery, double clock)
    {
        if (_oldPlan.Terms.HaveDataOf(request.Terms))
            Extend();
        else
            Replace(worldSize, exchangeEvery, clock);
    }

    private void Extend()
    {
        // Beginning a plan resets all of these.
        long[] cursors = ledger.Cursors.ToArray();
        long[] shardLengths = ledger.Stream?.Lengths.ToArray() ?? [];
        StripeRange[] gaps = ledger.Gaps.Ranges.ToArray();
        long abandoned = ledger.Abandoned;

        double samplesDone = ledger.SamplesRead;
        PlanRequest agreed = request;
        if (request.Data == DataKind.Divided)
        {
            samplesDone = ledger.FirstUnread(shard: 0, repeatsFrom: long.MaxValue) ?? ledger.Total;

            // This worker may estimate an epoch's length differently. The positions that have been read keep their
            // meaning only with the first estimate.
            agreed = request with { Samples = _oldPlan.Terms.Samples };
        }

        Begin(_oldPlan with { Terms = agreed.Terms, Total = agreed.TotalOf(_oldPlan) }, samplesDone);
        if (shardLengths.Length > 0)
        {
            cursors.CopyTo(ledger.Cursors);
            ledger.Stream!.Join(shardLengths);
        }
        else if (request.Data == DataKind.Own)
        {
            for (int stripe = 0; stripe < ledger.Plan.Stripes; stripe++)
                SetOwnCursor(stripe, cursors[stripe] * _oldPlan.Terms.Length / request.Length);
        }
        else
        {
            MarkAsRead(samplesDone);
        }

        if (request.Length != 0)
            RestoreGaps(gaps, abandoned);
    }

    private void Replace(int worldSize, int exchangeEvery, double clock)
    {
        TrainingPlan plan = request.NewPlan(worldSize, exchangeEvery);
        double samplesDone = _oldPlan.Exists ? DoneWithOtherData() : DoneWithoutPlan(plan.WorldSize, clock);

        // Earlier steps have read the beginning of the whole stream. That is not the beginning of each of its shards,
        // so only a stream that nobody has read yet can be divided by shards.
        bool hasShardPerWorker = worldSize > 1 && worldSize <= Math.Min(request.Shards, TrainingPlan.MaxShards);
        bool isSharded = plan.IsStream && samplesDone == 0 && hasShardPerWorker;
        Begin(plan with { Total = request.TotalOf(plan), IsSharded = isSharded }, samplesDone);
        if (request.Data != DataKind.Own)
        {
            MarkAsRead(samplesDone);
            return;
        }

        double steps = _oldPlan.Exists ? 0 : Math.Floor(Math.Max(request.StepsDone, clock));
        for (int stripe = 0; stripe < plan.Stripes; stripe++)
            SetOwnCursor(stripe, TrainingPlan.WholeShare * steps * request.Batch / request.SamplesOfAllEpochs);
    }

    private void Begin(in TrainingPlan plan, double samplesDone)
    {
        ledger.Begin(plan, rank);
        if (samplesDone != 0)
            return;
        foreach (ref Tally tally in ledger.Tallies)
            tally = tally with { Skipped = 0 };
    }

    /// <summary>Moves the cursors past the first samples of common data.</summary>
    private void MarkAsRead(double samples)
    {
        TrainingPlan plan = ledger.Plan;
        for (int stripe = 0; stripe < plan.Stripes; stripe++)
            ledger.Cursors[stripe] = plan.CursorAfter(stripe, (long)Math.Min(samples, plan.Total));
    }

    /// <summary>Sets a rank's position in its own data. A plan of zero epochs is complete from the start.</summary>
    private void SetOwnCursor(int stripe, double cursor) =>
        ledger.Cursors[stripe] = request.Length == 0 ? TrainingPlan.WholeShare : (long)Math.Min(cursor, TrainingPlan.WholeShare);

    /// <summary>Enters the samples that the model lacked under the old plan, because it still lacks them.</summary>
    private void RestoreGaps(StripeRange[] gaps, long abandoned)
    {
        // Positions in per-worker data are fractions of the run, so they shrink as the run grows.
        double scale = request.Data == DataKind.Own ? _oldPlan.Terms.Length / request.Length : 1;
        ledger.Abandoned = Math.Min((long)(scale * abandoned), ledger.SamplesRead);
        foreach ((int stripe, long start, long end) in gaps)
        {
            long scaledStart = (long)(scale * start);
            long scaledEnd = Math.Min((long)(scale * end), ledger.Cursors[stripe]);
            ledger.Gaps.Add(new StripeRange(stripe, scaledStart, scaledEnd));
        }
    }

    /// <summary>Estimates the samples that a model without a plan has trained on, from its number of steps.</summary>
    private double DoneWithoutPlan(int worldSize, double clock)
    {
        double stepsInCheckpoint = Math.Floor(request.StepsDone) * (request.WorkersPerStep ?? worldSize);
        return Math.Max(stepsInCheckpoint, Math.Floor(clock) * worldSize) * request.Batch;
    }

    /// <summary>Returns the samples that count as done. There are none unless the data have changed only slightly.</summary>
    private double DoneWithOtherData()
    {
        PlanTerms old = _oldPlan.Terms;
        bool hasSimilarSize = old.Samples > 0 && Math.Abs(request.Samples - old.Samples) <= SlightChange * old.Samples;
        if (old.Data != request.Data || !hasSimilarSize)
            return 0;

        // After a complete run, only a longer plan continues it. Any other is a new run, as in a cross-validation.
        if (ledger.IsFull && request.Length <= old.Length)
            return 0;
        if (request.Unit == LengthUnit.Epochs)
            return Math.Floor((double)ledger.Samples * request.Samples / old.Samples);
        return ledger.Samples;
    }
}
