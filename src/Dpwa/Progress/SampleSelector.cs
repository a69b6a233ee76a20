namespace Dpwa.Progress;

/// <summary>
/// Decides which samples a worker reads next: the oldest chunk of its own stripes, or a chunk that a slow, late or failed
/// worker has left (work stealing). It never blocks and needs no communication, because it reads only the local ledger.
/// </summary>
/// <remarks>
/// <see cref="TrainingPlan"/> defines chunks and stripes. For each batch, <see cref="Draw"/> continues the present chunk,
/// or else takes the one with the lowest turn in the <see cref="ReadingOrder"/>. It describes the result twice: as
/// <i>samples</i>, the positions for the program to load, and as <i>claims</i>, the same samples as ranges of stripes for
/// the ledger. A claim reserves nothing, so two workers can read the same samples until they hear of each other. The
/// class has no lock.
/// </remarks>
/// <param name="request">The training that the program has asked for.</param>
/// <param name="rank">The worker's rank, or <see cref="NoRank"/>.</param>
/// <param name="id">The worker's ID, which determines its <see cref="ReadingOrder"/>.</param>
/// <param name="ownRow">The <see cref="TrainingPlan.Row"/> of a plan that this worker would create.</param>
internal sealed class SampleSelector(PlanRequest request, int rank, ulong id, long ownRow)
{
    /// <summary>The rank of a worker that has none, and so owns no stripes.</summary>
    public const int NoRank = -1;

    private const int NoStripe = -1;

    /// <summary>The rows of a stream that a reader keeps for the sake of repeats, which can lie far apart.</summary>
    private const int StreamWindow = 32;

    /// <summary>
    /// The most items of a stream that a reader keeps. The plan and its cursors may come from a peer, so they must not determine that.
    /// It leaves room for a creator with a larger batch. For items beyond it, the reader opens the stream again.
    /// </summary>
    private readonly long _maxKept = 8 * StreamWindow * ownRow;

    private readonly ReadingOrder _order = new(rank, id);

    /// <summary>The last samples that this worker has drawn from common data.</summary>
    private StripeRange _lastClaim = new(NoStripe, Start: 0, End: 0);

    /// <summary>The number of samples that have been repeated to fill short batches.</summary>
    private long _paddingSamples;

    /// <summary>Returns the next batch. If too few samples are left, it repeats others.</summary>
    /// <param name="ledger">A copy of the model's ledger, including the batches that are drawn but not trained yet. It is changed.</param>
    /// <param name="count">The number of samples.</param>
    /// <param name="isAlone">true if the worker has no peers. It then reads in order, and an epoch's last batch may be smaller.</param>
    public DrawnBatch Draw(Ledger ledger, int count, bool isAlone)
    {
        int shard = ledger.Plan.IsSharded ? NextShard(ledger) : 0;
        var batch = new DrawnBatch(ledger.Plan, Samples: new(capacity: 1), Claims: new(capacity: 1)) { Shard = shard };
        int missing = request.Data == DataKind.Own ? DrawOwn(ledger, batch, count) : DrawCommon(ledger, batch, count, isAlone);

        // The reader of a stream fills a short batch by itself.
        if (ledger.Stream is { } stream)
            return batch with { Count = count, ShardLength = stream.Lengths[batch.Shard] };
        if (missing <= 0)
            return batch with { Count = count };
        if (isAlone && missing < count)
            return batch with { Count = count - missing };

        batch.Samples.Add(DrawPadding(ledger.Plan, missing));
        return batch with { Count = count };
    }

    /// <summary>Returns the first position that the reader of a batch must keep in memory, because it may be drawn soon.</summary>
    public long FirstUnread(Ledger ledger, DrawnBatch batch)
    {
        if (request.Data == DataKind.Own)
            return rank < ledger.Plan.WorldSize ? OwnPosition(ledger.Cursors[rank]) : 0;
        long position = batch.Samples is [var first, ..] ? first.First : long.MaxValue;
        long firstUnread = ledger.FirstUnread(batch.Shard, repeatsFrom: position - StreamWindow * ledger.Plan.Row) ?? 0;
        bool readsStream = ledger.Plan.IsStream && batch.Samples.Count > 0;
        return readsStream ? Math.Max(firstUnread, position - _maxKept) : firstUnread;
    }

    /// <summary>Draws from the stripes of all ranks. Returns the number of samples that are still missing.</summary>
    private int DrawCommon(Ledger ledger, DrawnBatch batch, int count, bool isAlone)
    {
        TrainingPlan plan = ledger.Plan;
        bool stopsAtEndOfEpoch = isAlone && request.Data == DataKind.Divided;
        while (count > 0 && ledger.HasSamplesToRead)
        {
            int stripe = NextStripe(ledger, batch.Shard, isAlone);
            if (stripe == NoStripe)
                break;
            StripeRange next = ledger.NextIn(stripe);
            long first = plan.PositionOf(stripe, next.Start);
            if (plan.IsStream && IsOutsideWindow(batch, first))
                break;

            long leftInEpoch = stopsAtEndOfEpoch ? plan.Terms.Samples - first % plan.Terms.Samples : long.MaxValue;
            long leftInChunk = plan.Chunk - next.Start % plan.Chunk;
            long available = Math.Min(next.Length, Math.Min(leftInEpoch, leftInChunk));
            int taken = (int)Math.Min(count, available);
            _lastClaim = new StripeRange(stripe, next.Start, next.Start + taken);
            Take(ledger, batch, new SampleRange(first, taken), _lastClaim);
            count -= taken;
            if (taken == leftInEpoch)
                break;
        }

        return count;
    }

    private bool IsOutsideWindow(DrawnBatch batch, long position) =>
        batch.Samples is [var earlier, ..] && Math.Abs(position - earlier.First) > Math.Min(StreamWindow * batch.Plan.Row, _maxKept);

    /// <summary>Draws from this worker's own data set. Returns the number of samples that are still missing.</summary>
    private int DrawOwn(Ledger ledger, DrawnBatch batch, int count)
    {
        if (rank >= ledger.Plan.WorldSize)
            return count;
        while (count > 0 && ledger.NextIn(rank) is { Length: > 0 } next)
        {
            long first = OwnPosition(next.Start);
            long left = OwnPosition(next.End) - first;
            int taken = (int)Math.Min(count, left);
            long end = taken == left ? next.End : OwnCursor(first + taken);
            Take(ledger, batch, new SampleRange(first, taken), next with { End = end });
            count -= taken;
        }

        return count;
    }

    private static void Take(Ledger ledger, DrawnBatch batch, SampleRange samples, StripeRange claim)
    {
        batch.Samples.Add(samples);
        batch.Claims.Add(claim);
        ledger.Add(claim);
    }

    /// <summary>Converts a position in this worker's own data to a cursor, which is a fraction in fixed point.</summary>
    private long OwnCursor(long position) => (long)((Int128)position * TrainingPlan.WholeShare / request.SamplesOfAllEpochs);

    /// <summary>The inverse of <see cref="OwnCursor"/>. It rounds up, because that method rounds down.</summary>
    private long OwnPosition(long cursor) =>
        (long)(((Int128)cursor * request.SamplesOfAllEpochs + TrainingPlan.WholeShare - 1) / TrainingPlan.WholeShare);

    /// <summary>Returns the shard with the lowest turn among those with unread samples; 0 if all are exhausted.</summary>
    private int NextShard(Ledger ledger)
    {
        int chosen = 0;
        double lowestTurn = double.PositiveInfinity;
        for (int shard = 0; shard < ledger.Plan.Shards; shard++)
        {
            if (ledger.FirstUnread(shard) is not { } first)
                continue;
            double turn = _order.TurnOfShard(shard, first, ledger.Stream!.Lengths[shard]);
            if (turn < lowestTurn)
            {
                chosen = shard;
                lowestTurn = turn;
            }
        }

        return chosen;
    }

    /// <summary>Returns the stripe to read, or <see cref="NoStripe"/> if all are exhausted.</summary>
    private int NextStripe(Ledger ledger, int shard, bool isAlone)
    {
        if (CanContinueChunk(ledger, shard))
            return _lastClaim.Stripe;

        TrainingPlan plan = ledger.Plan;
        int chosen = NoStripe;
        double lowestTurn = double.PositiveInfinity;
        for (int stripe = shard; stripe < plan.Stripes; stripe += plan.Shards)
        {
            StripeRange next = ledger.NextIn(stripe);
            if (next.Length <= 0)
                continue;
            double turn = _order.TurnOf(plan, next, isRepeat: next.Start < ledger.Cursors[stripe], isAlone);
            if (turn < lowestTurn)
            {
                chosen = stripe;
                lowestTurn = turn;
            }
        }

        return chosen;
    }

    /// <summary>A worker stays in its chunk until that ends, or until a peer advances in it.</summary>
    private bool CanContinueChunk(Ledger ledger, int shard)
    {
        TrainingPlan plan = ledger.Plan;
        (int stripe, _, long cursor) = _lastClaim;
        if (stripe == NoStripe || stripe >= plan.Stripes || plan.ShardOf(stripe) != shard)
            return false;
        if (ledger.NextIn(stripe).Start != cursor)
            return false;
        return cursor % plan.Chunk != 0 && cursor < ledger.LengthOf(stripe);
    }

    /// <summary>Returns samples to repeat. Each worker starts at a different position.</summary>
    private SampleRange DrawPadding(in TrainingPlan plan, int count)
    {
        long totalSamples = Math.Max(1, request.Data == DataKind.Own ? request.SamplesOfAllEpochs : plan.Total);
        long randomPosition = (long)(_order.Jitter(NoStripe) * totalSamples);
        long start = randomPosition / count * count;
        long first = (start + _paddingSamples) % totalSamples;
        _paddingSamples += count;
        return new SampleRange(first, count);
    }
}
