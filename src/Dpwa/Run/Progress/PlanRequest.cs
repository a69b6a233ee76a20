using Dpwa.Cluster.Membership;

namespace Dpwa.Run.Progress;

/// <summary>
/// The training loop that a worker's program requests. The worker creates a plan from it, unless its model already has one.
/// </summary>
/// <param name="Data">How the workers get their data.</param>
/// <param name="Unit">The unit of <paramref name="Length"/>.</param>
/// <param name="Length">The number of epochs, or of steps per worker.</param>
/// <param name="Samples">The size of the data set that this worker sees; 0 if it is not known.</param>
/// <param name="Batch">The number of samples in one step of this worker, including gradient accumulation.</param>
internal sealed record PlanRequest(DataKind Data, LengthUnit Unit, double Length, long Samples, int Batch)
{
    /// <summary>Checks the arguments of a loop, and returns its request. A stream needs no number of samples.</summary>
    public static PlanRequest Of(DataKind data, long samples, int batchSize, int? epochs, long? steps, long seed)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, data == DataKind.Stream ? 0 : 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(samples, TrainingPlan.MaxSamples);
        ArgumentOutOfRangeException.ThrowIfLessThan(batchSize, 1);
        if (epochs is null == steps is null)
            throw new ArgumentException("Pass either epochs or steps, but not both.", nameof(epochs));
        ArgumentOutOfRangeException.ThrowIfNegative(epochs ?? steps!.Value, epochs is null ? nameof(steps) : nameof(epochs));

        // Workers with their own data can take over each other's steps, but not each other's epochs.
        if (data == DataKind.Own && steps is not null)
            data = DataKind.Counted;
        return new(data, epochs is null ? LengthUnit.Steps : LengthUnit.Epochs, epochs ?? steps!.Value, samples, batchSize) { Seed = seed };
    }

    /// <summary>
    /// The minimum number of steps in a chunk, so that peers learn that a chunk has been started before it is finished.
    /// </summary>
    private const int MinChunkSteps = 8;

    /// <summary>
    /// A data set whose size has changed by at most this fraction counts as the same one, with a few samples added or removed.
    /// </summary>
    private const double SlightChange = 0.1;

    /// <summary>The seed of the sample order. The seed of the worker that creates the plan applies to all.</summary>
    public long Seed { get; init; }

    /// <summary>The number of steps for which batches are drawn ahead, as by a loader that prefetches.</summary>
    public int Prefetch { get; init; }

    /// <summary>The steps of any workers that count as one step of the program; null for the world size of the plan.</summary>
    public double? WorkersPerStep { get; init; }

    /// <summary>For the output: the batches in a step of this worker, and in one of the recipe; 0 if they are not known.</summary>
    public (int Own, int Recipe) Accumulation { get; init; }

    /// <summary>The program's steps in a checkpoint that has no ledger.</summary>
    public double StepsDone { get; init; }

    /// <summary>The number of shards into which a stream can be split without reading it.</summary>
    public int Shards { get; init; }

    /// <summary>
    /// 0 if the counts are samples. Otherwise, they are whole batches, and this is the size of the data set, or -1 if it is not known.
    /// </summary>
    public long BatchedItems { get; init; }

    public RunTerms Terms =>
        new(Data, Unit, Data is DataKind.Divided or DataKind.Stream ? Samples : 0, Length, Data == DataKind.Divided ? BatchedItems : 0);

    /// <summary>The number of samples in all epochs of the data set.</summary>
    public long SamplesOfAllEpochs => (long)Math.Min(
        Math.Ceiling(Length * Samples), Data == DataKind.Own ? TrainingPlan.WholeShare : TrainingPlan.MaxSamples);

    /// <summary>Returns the steps of all workers if they have this one's batch size; null if each has its own data.</summary>
    public long? StepsOfAll(int worldSize) =>
        Data == DataKind.Own ? null : TotalOf(new(Terms, Total: 0, worldSize, Batch, Chunk: Batch, Seed)) / Batch;

    /// <summary>
    /// Creates a plan with these terms in a ledger. Work that the model already contains is carried over where possible.
    /// </summary>
    /// <param name="ledger">The ledger, without a plan or with one of other terms.</param>
    /// <param name="rank">The creator's rank.</param>
    /// <param name="worldSize">The creator's world size.</param>
    /// <param name="exchangeEvery">The number of steps from one exchange to the next.</param>
    /// <param name="clock">The mean number of steps so far.</param>
    public void CreatePlan(Ledger ledger, int rank, int worldSize, int exchangeEvery, double clock)
    {
        RunTerms old = ledger.Plan.Terms;
        LaneRange[] gaps = ledger.Gaps.Ranges.ToArray();
        long abandoned = ledger.Abandoned;
        BeginPlan(ledger, rank, worldSize, exchangeEvery, clock);
        if (!old.HaveDataOf(Terms) || Length == 0)
            return;

        // The model still lacks these samples if only the length of the run has changed. Own data count in fractions of that.
        double scale = Data == DataKind.Own ? old.Length / Length : 1;
        ledger.Abandoned = Math.Min((long)(scale * abandoned), ledger.SamplesRead);
        foreach ((int lane, long start, long end) in gaps)
            ledger.Gaps.Add(new(lane, (long)(scale * start), Math.Min((long)(scale * end), ledger.Cursors[lane])));
    }

    private void BeginPlan(Ledger ledger, int rank, int worldSize, int exchangeEvery, double clock)
    {
        TrainingPlan old = ledger.Plan;
        bool isExtended = old.Terms.HaveDataOf(Terms);
        long chunk = Math.Min(TrainingPlan.MaxChunk / Batch, Math.Max(MinChunkSteps, Math.Max(exchangeEvery, 4L * Prefetch))) * Batch;
        TrainingPlan plan = isExtended ? old : new(Terms, 0, Math.Min(worldSize, TrainingPlan.MaxWorldSize), Batch, chunk, Seed);
        double steps = old.Exists ? 0 : Math.Floor(Math.Max(StepsDone, clock));
        double stepsOfAll = Math.Max(Math.Floor(StepsDone) * (WorkersPerStep ?? plan.WorldSize), Math.Floor(clock) * plan.WorldSize);
        double done = !old.Exists ? stepsOfAll * Batch : isExtended ? DoneWithSameData(ledger) : DoneWithOtherData(ledger);

        // Work without a ledger has read the beginning of the whole stream, which is no beginning of its shards.
        bool canShard = Data == DataKind.Stream && done == 0 && worldSize > 1 && worldSize <= Math.Min(Shards, TrainingPlan.MaxShards);

        // The positions that have been read keep their meaning only with the first estimate of an epoch's length.
        PlanRequest agreed = Data == DataKind.Divided ? this with { Samples = plan.Terms.Samples } : this;
        plan = plan with { Terms = agreed.Terms, Total = agreed.TotalOf(plan), IsSharded = isExtended ? old.IsSharded : canShard };

        long[] before = ledger.Cursors.ToArray(), lengths = isExtended ? ledger.Stream?.Lengths.ToArray() ?? [] : [];
        ledger.Begin(plan, rank);
        foreach (ref Tally tally in done == 0 ? ledger.Tallies : [])
            tally = tally with { Skipped = 0 };
        if (lengths.Length > 0)
        {
            before.CopyTo(ledger.Cursors);
            ledger.Stream!.Join(lengths);
            return;
        }

        for (int lane = 0; lane < plan.Lanes; lane++)
        {
            ledger.Cursors[lane] =
                Data != DataKind.Own ? plan.CursorAfter(lane, (long)Math.Min(done, plan.Total))
                : Length == 0 ? TrainingPlan.WholeShare
                : isExtended ? ShareOf(before[lane] * old.Terms.Length / Length)
                : ShareOf(TrainingPlan.WholeShare * steps * Batch / SamplesOfAllEpochs);
        }

        static long ShareOf(double cursor) => (long)Math.Min(cursor, TrainingPlan.WholeShare);
    }

    private double DoneWithSameData(Ledger old) =>
        Data == DataKind.Divided ? old.FirstUnread(shard: 0, repeatsFrom: long.MaxValue) ?? old.Total : old.SamplesRead;

    /// <summary>
    /// Keeps the epochs that are done if the size of the data has changed only slightly. A complete run stays complete only if the
    /// new plan is longer, because the same length with other data is the next run, such as the next fold of a cross-validation.
    /// </summary>
    private double DoneWithOtherData(Ledger old)
    {
        RunTerms was = old.Plan.Terms;
        bool isSimilar = was.Data == Data && was.Samples > 0 && Math.Abs(Samples - was.Samples) <= SlightChange * was.Samples;
        return !isSimilar || (old.IsFull && Length <= was.Length) ? 0
            : Unit == LengthUnit.Epochs ? Math.Floor((double)old.Samples * Samples / was.Samples)
            : old.Samples;
    }

    private long TotalOf(in TrainingPlan plan) => (long)Math.Min(TrainingPlan.MaxSamples, (Data, Unit) switch
    {
        (DataKind.Own, _) => plan.WorldSize * TrainingPlan.WholeShare,
        (_, LengthUnit.Steps) => Math.Ceiling(Math.Ceiling(Length) * (WorkersPerStep ?? plan.WorldSize)) * plan.Batch,
        (DataKind.Stream, _) when Samples == 0 && Length > 0 => TrainingPlan.MaxSamples,
        (DataKind.Divided or DataKind.Stream, _) => SamplesOfAllEpochs,
        _ => SamplesOfAllEpochs * (WorkersPerStep ?? plan.WorldSize),
    });
}
