namespace Dpwa.Progress;

/// <summary>
/// The samples that a run trains on. They are numbered through all epochs and cut into <i>chunks</i>, which are assigned to
/// the ranks round-robin. Each rank's chunks are spread over several <i>lanes</i>, so that other workers can read some of
/// them while the owner reads others. <c>default</c> means no plan.
/// </summary>
/// <param name="Terms">The terms of the run.</param>
/// <param name="Total">The number of samples of all epochs. With per-worker data sets, <see cref="WholeShare"/> for each rank.</param>
/// <param name="WorldSize">
/// The world size of the <i>founder</i>, the worker that created the plan. Checkpoints keep it, so a run can resume with
/// any world size.
/// </param>
/// <param name="Batch">The number of samples in a step of the founder.</param>
/// <param name="Chunk">The number of samples in a chunk, a multiple of <paramref name="Batch"/>.</param>
/// <param name="Seed">The founder's seed of the order of the samples.</param>
internal readonly record struct TrainingPlan(RunTerms Terms, long Total, int WorldSize, int Batch, long Chunk, long Seed)
{
    /// <summary>
    /// The lane length for per-worker data sets. Each rank has one lane, whose cursor is the fraction of its data in fixed
    /// point.
    /// </summary>
    public const long WholeShare = 1L << 40;

    public const int MaxWorldSize = 4096;

    /// <summary>The limit of <see cref="Total"/> and <see cref="Chunk"/>, below which no product overflows.</summary>
    public const long MaxSamples = 1L << 52, MaxChunk = 1L << 40;

    /// <summary>Large clusters get fewer lanes per rank, because each exchange carries the ledger.</summary>
    private const int MaxLanesPerRank = 16, ManyLanes = 1024;

    public bool Exists => Terms.Data != DataKind.None;

    public int Lanes => LanesPerRank * WorldSize;

    /// <summary>Whether the numbers of a plan from a peer or a file can be used.</summary>
    public bool IsValid =>
        Enum.IsDefined(Terms.Data) && Enum.IsDefined(Terms.Unit) && double.IsFinite(Terms.Length) && Terms.Length >= 0
        && (Terms.Data == DataKind.Divided ? Terms.Samples > 0 : Terms.Samples == 0)
        && WorldSize is > 0 and <= MaxWorldSize && Batch > 0 && Chunk is > 0 and <= MaxChunk && Chunk % Batch == 0
        && Total is >= 0 and <= MaxSamples && (Terms.Data != DataKind.Own || Total == WorldSize * WholeShare);

    private int LanesPerRank => Terms.Data == DataKind.Own ? 1 : Math.Clamp(ManyLanes / Math.Max(1, WorldSize), 1, MaxLanesPerRank);

    /// <summary>The number of samples in a row, which has one chunk for each rank.</summary>
    private long Row => WorldSize * Chunk;

    /// <summary>Returns the rank that owns a lane.</summary>
    public int OwnerOf(int lane) => lane % WorldSize;

    /// <summary>Returns the number of samples in a lane.</summary>
    public long LengthOf(int lane) => Terms.Data == DataKind.Own ? WholeShare : CursorAfter(lane, Total);

    /// <summary>Returns the cursor of a lane in a model that has read the first samples in order.</summary>
    public long CursorAfter(int lane, long samples)
    {
        (long rows, long rest) = Math.DivRem(Math.Min(samples, Total), Row);
        (int firstRow, long width) = (lane / WorldSize, WidthOf(rows));
        long whole = (rows - firstRow + LanesPerRank - 1) / LanesPerRank * Chunk;
        return whole + (rows % LanesPerRank == firstRow ? Math.Clamp(rest - OwnerOf(lane) * width, 0, width) : 0);
    }

    /// <summary>Returns the number of the sample at a cursor, counted through all epochs.</summary>
    public long PositionOf(int lane, long cursor)
    {
        long row = cursor / Chunk * LanesPerRank + lane / WorldSize;
        return row * Row + OwnerOf(lane) * WidthOf(row) + cursor % Chunk;
    }

    /// <summary>Returns the size of the chunks in a row. The last row is divided evenly, so that equal workers end together.</summary>
    private long WidthOf(long row)
    {
        long step = (long)WorldSize * Batch;
        return row < Total / Row ? Chunk : (Total % Row + step - 1) / step * Batch;
    }
}
