namespace Dpwa.Progress;

/// <summary>
/// The samples that a run trains on. They are numbered through all epochs and cut into <i>chunks</i>, which are assigned to
/// the ranks round-robin. Each rank's chunks are spread over several <i>stripes</i>, so that other workers can read some of
/// them while the owner reads others. <c>default</c> means no plan.
/// </summary>
/// <remarks>
/// Picture the chunks as a table with one column for each rank, filled row by row. With 16 stripes per rank, a stripe has
/// every 16th chunk of one column: with two ranks, stripe 0 has the chunks 0, 32, 64 and so on, and stripe 1 has 1, 33 and
/// 65. A <i>cursor</i> counts samples within a stripe, while a <i>position</i> counts them through the whole table.
/// <see cref="PositionOf"/> and <see cref="CursorAfter"/> convert between the two. In a sharded stream, each shard is a
/// table of its own with one column.
/// </remarks>
/// <param name="Terms">The terms of the run.</param>
/// <param name="Total">
/// The number of samples of all epochs. With per-worker data sets, <see cref="WholeShare"/> for each rank. For epochs of a stream, it is an
/// estimate, or <see cref="MaxSamples"/> without one; see <see cref="Ledger.Total"/>.
/// </param>
/// <param name="WorldSize">
/// The world size of the <i>creator</i>, the worker that created the plan. Checkpoints keep it, so a run can resume with
/// any world size.
/// </param>
/// <param name="Batch">The number of samples in a step of the creator.</param>
/// <param name="Chunk">The number of samples in a chunk, a multiple of <paramref name="Batch"/>.</param>
/// <param name="Seed">The creator's seed of the order of the samples.</param>
internal readonly record struct TrainingPlan(PlanTerms Terms, long Total, int WorldSize, int Batch, long Chunk, long Seed)
{
    /// <summary>
    /// The stripe length for per-worker data sets. Each rank has one stripe, whose cursor is the fraction of its data in fixed
    /// point.
    /// </summary>
    public const long WholeShare = 1L << 40;

    public const int MaxWorldSize = 4096;

    /// <summary>The limit of the number of shards, each of which can have <see cref="MaxSamples"/>.</summary>
    public const int MaxShards = 1024;

    /// <summary>The limit of <see cref="Total"/>, below which no product overflows.</summary>
    public const long MaxSamples = 1L << 52;

    /// <summary>The limit of <see cref="Chunk"/>, below which no product overflows.</summary>
    public const long MaxChunk = 1L << 40;

    private const int MaxStripesPerRank = 16;

    /// <summary>Beyond this many stripes in all, each rank gets fewer, because each exchange carries the ledger.</summary>
    private const int ManyStripes = 1024;

    /// <summary>Whether each rank's stripes lie in one of the stream's own shards, whose samples are numbered separately.</summary>
    public bool IsSharded { get; init; }

    public bool Exists => Terms.Data != DataKind.None;

    public bool IsStream => Terms.Data == DataKind.Stream;

    public int Shards => IsSharded ? WorldSize : 1;

    public int Stripes => StripesPerRank * WorldSize;

    /// <summary>Whether the numbers of a plan from a peer or a file can be used.</summary>
    public bool IsValid => HasValidLength && HasValidStripes && FitsKindOfData;

    private bool HasValidLength =>
        Enum.IsDefined(Terms.Unit)
        && Terms is { Length: >= 0 and < double.PositiveInfinity, Samples: >= 0 and <= MaxSamples }
        && Total is >= 0 and <= MaxSamples;

    private bool HasValidStripes =>
        WorldSize is > 0 and <= MaxWorldSize
        && Shards <= MaxShards
        && Batch > 0
        && Chunk is > 0 and <= MaxChunk
        && Chunk % Batch == 0;

    private bool FitsKindOfData => Terms.Data switch
    {
        DataKind.Stream => true,
        _ when IsSharded => false,
        DataKind.Divided => Terms.Samples > 0,
        DataKind.Own => Terms.Samples == 0 && Total == WorldSize * WholeShare,
        DataKind.None or DataKind.Counted => Terms.Samples == 0,
        _ => false,
    };

    private int StripesPerRank => Terms.Data == DataKind.Own ? 1 : Math.Clamp(ManyStripes / Math.Max(1, WorldSize), 1, MaxStripesPerRank);

    /// <summary>The number of samples in a row, which has one chunk for each rank that reads the shard.</summary>
    public long Row => WorldSize / Shards * Chunk;

    /// <summary>Returns the rank that owns a stripe.</summary>
    public int OwnerOf(int stripe) => stripe % WorldSize;

    public int ShardOf(int stripe) => stripe % Shards;

    /// <summary>Returns the number of the row that a cursor is in.</summary>
    public long RowOf(int stripe, long cursor) => cursor / Chunk * StripesPerRank + stripe / WorldSize;

    /// <summary>Returns the number of samples in a stripe. For a stream, this is only a bound; see <see cref="Ledger.LengthOf"/>.</summary>
    public long LengthOf(int stripe) => Terms.Data switch
    {
        DataKind.Own => WholeShare,
        DataKind.Stream => CursorAfter(stripe, MaxSamples),
        _ => CursorAfter(stripe, Total),
    };

    /// <summary>Returns the cursor of a stripe in a model that has read the first samples of its shard in order.</summary>
    public long CursorAfter(int stripe, long samples)
    {
        (long rows, long rest) = Math.DivRem(samples, Row);
        int firstRow = stripe / WorldSize;
        long inWholeRows = (rows - firstRow + StripesPerRank - 1) / StripesPerRank * Chunk;
        bool hasChunkInLastRow = rows % StripesPerRank == firstRow;
        if (!hasChunkInLastRow)
            return inWholeRows;

        long width = WidthOf(rows);
        return inWholeRows + Math.Clamp(rest - ColumnOf(stripe) * width, 0, width);
    }

    /// <summary>Returns the number of the sample at a cursor, counted through all epochs.</summary>
    public long PositionOf(int stripe, long cursor)
    {
        long row = RowOf(stripe, cursor);
        return row * Row + ColumnOf(stripe) * WidthOf(row) + cursor % Chunk;
    }

    private int ColumnOf(int stripe) => OwnerOf(stripe) / Shards;

    /// <summary>Returns the size of the chunks in a row. The last row is divided evenly, so that equal workers end together.</summary>
    private long WidthOf(long row)
    {
        if (IsStream || row < Total / Row)
            return Chunk;
        long samplesPerStep = (long)WorldSize * Batch;
        long stepsInLastRow = (Total % Row + samplesPerStep - 1) / samplesPerStep;
        return stepsInLastRow * Batch;
    }
}
