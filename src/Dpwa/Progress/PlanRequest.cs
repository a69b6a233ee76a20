namespace Dpwa.Progress;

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
    /// <summary>The minimum number of steps in a chunk, so that peers learn that one has been started before it is finished.</summary>
    private const int MinChunkSteps = 8;

    /// <summary>Checks the arguments of a loop, and returns its request. A stream needs no number of samples.</summary>
    public static PlanRequest Of(DataKind data, long samples, int batchSize, int? epochs, long? steps, long seed)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(samples, data == DataKind.Stream ? 0 : 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(samples, TrainingPlan.MaxSamples);
        ArgumentOutOfRangeException.ThrowIfLessThan(batchSize, 1);
        if (epochs.HasValue == steps.HasValue)
            throw new ArgumentException("Pass either epochs or steps, but not both.", nameof(epochs));

        if (epochs is { } epochCount)
        {
            ArgumentOutOfRangeException.ThrowIfNegative((long)epochCount, nameof(epochs));
            return new PlanRequest(data, LengthUnit.Epochs, epochCount, samples, batchSize) { Seed = seed };
        }

        ArgumentOutOfRangeException.ThrowIfNegative(steps!.Value, nameof(steps));

        // Workers with their own data can take over each other's steps, but not each other's epochs.
        var request = new PlanRequest(data, LengthUnit.Steps, steps.Value, samples, batchSize) { Seed = seed };
        return data == DataKind.Own ? request with { Data = DataKind.Counted, OwnDataSize = samples } : request;
    }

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

    /// <summary>The size of this worker's own data set if the plan only counts its steps; otherwise, 0.</summary>
    public long OwnDataSize { get; init; }

    /// <summary>The steps that the program counts if it takes several for each drawn batch, as GRPO can; otherwise, 0.</summary>
    public long StepsWithRepeats { get; init; }

    /// <summary>For the output: the length in the program's own steps; 0 if the program takes its steps from the engine.</summary>
    public long ProgramSteps { get; init; }

    /// <summary>Whether the program maximizes a reward. Its loss is then about 0 throughout, and says nothing.</summary>
    public bool HasReward { get; init; }

    /// <summary>With its own data, the samples in all of this worker's epochs, or in one if the length is in steps; otherwise, 0.</summary>
    public long OwnSamples => Data == DataKind.Own ? SamplesOfAllEpochs : OwnDataSize;

    /// <summary>Whether this worker has its own data set of a known size, also if the length is in steps.</summary>
    public bool HasOwnData => OwnSamples > 0;

    /// <summary>The part of the request on which all workers of a run must agree.</summary>
    public PlanTerms Terms => Data switch
    {
        DataKind.Divided => new PlanTerms(Data, Unit, Samples, Length, BatchedItems),
        DataKind.Stream => new PlanTerms(Data, Unit, Samples, Length, 0),
        _ => new PlanTerms(Data, Unit, Samples: 0, Length, 0),
    };

    /// <summary>The number of samples in all epochs of the data set.</summary>
    public long SamplesOfAllEpochs => (long)Math.Min(
        Math.Ceiling(Length * Samples), Data == DataKind.Own ? TrainingPlan.WholeShare : TrainingPlan.MaxSamples);

    /// <summary>Returns the steps of all workers if they have this one's batch size; null if each has its own data.</summary>
    public long? StepsOfAll(int worldSize) =>
        Data == DataKind.Own ? null : TotalOf(new(Terms, Total: 0, worldSize, Batch, Chunk: Batch, Seed)) / Batch;

    /// <summary>Returns a plan that this worker creates, as yet without its <see cref="TrainingPlan.Total"/>.</summary>
    public TrainingPlan NewPlan(int worldSize, int exchangeEvery)
    {
        long steps = Math.Max(MinChunkSteps, Math.Max(exchangeEvery, 4L * Prefetch));
        long chunk = Math.Min(TrainingPlan.MaxChunk / Batch, steps) * Batch;
        return new TrainingPlan(Terms, Total: 0, Math.Min(worldSize, TrainingPlan.MaxWorldSize), Batch, chunk, Seed);
    }

    /// <summary>Returns the <see cref="TrainingPlan.Total"/> of this request, at the world size and batch size of a plan.</summary>
    public long TotalOf(in TrainingPlan plan) => (long)Math.Min(TrainingPlan.MaxSamples, (Data, Unit) switch
    {
        (DataKind.Own, _) => plan.WorldSize * TrainingPlan.WholeShare,
        (_, LengthUnit.Steps) => Math.Ceiling(Math.Ceiling(Length) * (WorkersPerStep ?? plan.WorldSize)) * plan.Batch,
        (DataKind.Stream, _) when Samples == 0 && Length > 0 => TrainingPlan.MaxSamples,
        (DataKind.Divided or DataKind.Stream, _) => SamplesOfAllEpochs,
        _ => SamplesOfAllEpochs * (WorkersPerStep ?? plan.WorldSize),
    });
}
