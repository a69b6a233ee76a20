using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Cluster.Membership;

namespace Dpwa.Run.Progress;

/// <summary>A range of positions, counted through all epochs, in the common data set or in this worker's own.</summary>
internal readonly record struct SampleRange(long First, int Count);

/// <summary>The samples of one batch.</summary>
/// <param name="Plan">The plan under which they were drawn.</param>
/// <param name="Samples">The samples to read.</param>
/// <param name="Claims">The entries for the ledger, once they have been trained on. Repeated samples have none.</param>
internal sealed record DrawnBatch(TrainingPlan Plan, List<SampleRange> Samples, List<LaneRange> Claims)
{
    /// <summary>The shard of a stream that the positions refer to.</summary>
    public int Shard { get; init; }

    /// <summary>The number of samples in a pass over that shard or the divided data, or <see cref="StreamLengths.Unknown"/>.</summary>
    public long ShardLength { get; init; } = Plan.Terms.Samples;

    /// <summary>The first position in the shard that a later batch can have, unless work is lost or samples are repeated.</summary>
    public long FirstUnread { get; init; }

    /// <summary>The size of the batch. For a stream, the caller repeats samples that it has at hand if there are fewer positions.</summary>
    public int Count { get; init; }

    /// <summary>The number of leading samples that the model has not trained on.</summary>
    public int Fresh => Claims.Count == 0 ? 0 : Samples.Take(Claims.Count).Sum(range => range.Count);

    /// <summary>Adds the samples to a ledger, unless the ledger has switched to another plan.</summary>
    public void AddTo(Ledger ledger)
    {
        if (ledger.Plan == Plan)
            Claims.ForEach(claim => ledger.Add(claim));
    }
}

/// <summary>
/// Decides which samples a worker reads next: the oldest chunk of its own lanes, or a chunk that a slow, late or failed
/// worker has left (work stealing). It never blocks and needs no communication, because it reads only the local ledger.
/// </summary>
/// <param name="request">The training that the program has asked for.</param>
/// <param name="rank">The worker's rank, or −1 if it has none and so owns no lanes.</param>
/// <param name="id">The worker's ID, which determines its private order.</param>
internal sealed class SampleSelector(PlanRequest request, int rank, ulong id)
{
    /// <summary>
    /// The priority penalty, in rounds, for a chunk of another rank, and again for a chunk that has been started. A round
    /// is one chunk in each lane.
    /// </summary>
    private const int Deferral = 2;

    /// <summary>
    /// The penalties in a stream are rows instead of rounds, because its reader keeps what it has skipped in memory: one for a chunk
    /// of another rank, and the range of the private order, which is wider if a row has a single chunk.
    /// </summary>
    private const int StreamDeferral = 6, StreamSpread = 2, ShardSpread = 8;

    /// <summary>The rows of a stream that a reader keeps for the sake of repeats, which can lie far apart.</summary>
    private const int StreamWindow = 32;

    /// <summary>The lane that this worker is reading, and the cursor at which it has stopped.</summary>
    private (int Lane, long Cursor) _reading = (-1, 0);
    private long _repeated;

    /// <summary>Returns the next batch. If too few samples are left, it repeats others.</summary>
    /// <param name="ledger">A copy of the model's ledger, including the batches that are drawn but not trained yet. It is changed.</param>
    /// <param name="count">The number of samples.</param>
    /// <param name="isAlone">true if the worker has no peers. It then reads in order, and an epoch's last batch may be smaller.</param>
    public DrawnBatch Draw(Ledger ledger, int count, bool isAlone)
    {
        var batch = new DrawnBatch(ledger.Plan, new(1), new(1)) { Shard = ledger.Plan.IsSharded ? NextShard(ledger) : 0 };
        int left = request.Data == DataKind.Own ? DrawOwn(ledger, batch, count) : DrawCommon(ledger, batch, count, isAlone);
        if (ledger.Stream is { } stream)
            return batch with { Count = count, ShardLength = stream.Lengths[batch.Shard] };
        if (left > 0 && isAlone && left < count)
            return batch with { Count = count - left };
        if (left > 0)
            batch.Samples.Add(Repeat(ledger.Plan, left));
        return batch with { Count = count };
    }

    /// <summary>Returns the first position that the reader of a batch must keep in memory, because it may be drawn soon.</summary>
    public long FirstUnread(Ledger ledger, DrawnBatch batch)
    {
        if (request.Data == DataKind.Own)
            return rank < ledger.Plan.WorldSize ? OwnPosition(ledger.Cursors[rank]) : 0;
        long position = batch.Samples is [var first, ..] ? first.First : long.MaxValue;
        return ledger.FirstUnread(batch.Shard, repeatsFrom: position - StreamWindow * ledger.Plan.Row) ?? 0;
    }

    /// <summary>Draws from the lanes of all ranks. Returns the number of samples that are still missing.</summary>
    private int DrawCommon(Ledger ledger, DrawnBatch batch, int count, bool isAlone)
    {
        TrainingPlan plan = ledger.Plan;
        while (count > 0 && ledger.HasSamplesToRead && NextLane(ledger, batch.Shard, isAlone) is var lane and >= 0)
        {
            (_, long start, long limit) = ledger.NextIn(lane);
            long first = plan.PositionOf(lane, start), epoch = plan.Terms.Samples;
            if (plan.IsStream && batch.Samples is [var earlier, ..] && Math.Abs(first - earlier.First) > StreamWindow * plan.Row)
                break;
            long inEpoch = isAlone && request.Data == DataKind.Divided ? epoch - first % epoch : long.MaxValue;
            long end = Math.Min(start + Math.Min(count, inEpoch), Math.Min((start / plan.Chunk + 1) * plan.Chunk, limit));
            batch.Samples.Add(new(first, (int)(end - start)));
            batch.Claims.Add(new(lane, start, end));
            ledger.Add(batch.Claims[^1]);
            _reading = (lane, end);
            count -= (int)(end - start);
            if (end - start == inEpoch)
                break;
        }

        return count;
    }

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
            long end = taken == left ? next.End : (long)((Int128)(first + taken) * TrainingPlan.WholeShare / request.SamplesOfAllEpochs);
            batch.Samples.Add(new(first, taken));
            batch.Claims.Add(next with { End = end });
            ledger.Add(batch.Claims[^1]);
            count -= taken;
        }

        return count;
    }

    private long OwnPosition(long cursor) =>
        (long)(((Int128)cursor * request.SamplesOfAllEpochs + TrainingPlan.WholeShare - 1) / TrainingPlan.WholeShare);

    /// <summary>
    /// Returns the shard to read. Entering another rank's shard means reading it up to its cursor, so a worker does that only if its own
    /// is exhausted or more than a pass ahead.
    /// </summary>
    private int NextShard(Ledger ledger)
    {
        int chosen = 0;
        double oldest = double.PositiveInfinity;
        for (int shard = 0; shard < ledger.Plan.Shards; shard++)
        {
            if (ledger.FirstUnread(shard) is not { } first)
                continue;
            long length = ledger.Stream!.Lengths[shard];
            double pass = (length > 0 ? first / length : 0) + (shard == rank ? 0 : 1.25 + Lot(shard) / 2);
            if (pass < oldest)
            {
                chosen = shard;
                oldest = pass;
            }
        }

        return chosen;
    }

    /// <summary>
    /// Returns the lane to read, or −1 if all are exhausted. The worker stays in a chunk until it ends or a peer advances
    /// in it.
    /// </summary>
    private int NextLane(Ledger ledger, int shard, bool isAlone)
    {
        TrainingPlan plan = ledger.Plan;
        (int reading, long stop) = _reading;
        bool isCurrent = reading >= 0 && reading < plan.Lanes && plan.ShardOf(reading) == shard && ledger.NextIn(reading).Start == stop;
        if (isCurrent && stop % plan.Chunk != 0 && stop < ledger.LengthOf(reading))
            return reading;

        int chosen = -1;
        double oldest = double.PositiveInfinity;
        for (int lane = shard; lane < plan.Lanes; lane += plan.Shards)
        {
            LaneRange next = ledger.NextIn(lane);
            if (next.Length <= 0)
                continue;
            bool isRepeat = next.Start < ledger.Cursors[lane] && !plan.IsStream;
            double turn = isRepeat ? TurnOfRepeat(plan, next) : TurnOf(plan, lane, next.Start, isAlone);
            if (turn < oldest)
            {
                chosen = lane;
                oldest = turn;
            }
        }

        return chosen;
    }

    /// <summary>Lost samples mostly belong to one rank, so its lanes are dealt out to all. A worker reads its part first.</summary>
    private double TurnOfRepeat(in TrainingPlan plan, in LaneRange repeat)
    {
        int reader = (repeat.Lane + repeat.Lane / plan.WorldSize) % plan.WorldSize;
        return reader == rank ? -1 : repeat.Start / plan.Chunk + Deferral + Lot(repeat.Lane);
    }

    /// <summary>Returns the place of a lane's next chunk in this worker's order of reading.</summary>
    private double TurnOf(in TrainingPlan plan, int lane, long cursor, bool isAlone)
    {
        bool isOwn = isAlone || plan.OwnerOf(lane) == rank, isBegun = !isAlone && cursor % plan.Chunk != 0;
        if (!plan.IsStream)
            return cursor / plan.Chunk + (isOwn ? (double)lane / plan.Lanes : Deferral + Lot(lane)) + (isBegun ? Deferral : 0);
        int spread = plan.IsSharded ? ShardSpread : StreamSpread;
        return plan.RowOf(lane, cursor) + (isOwn ? 0 : StreamDeferral + spread * TurnAmongRanks(plan, lane)) + (isBegun ? spread : 0);
    }

    /// <summary>
    /// Returns a number in [0, 1) that gives each rank another first choice among a few neighboring chunks, which chance would not.
    /// </summary>
    private double TurnAmongRanks(in TrainingPlan plan, int lane) =>
        ((lane / plan.WorldSize + rank + 1) % plan.WorldSize + Lot(lane) / 2) / plan.WorldSize;

    /// <summary>Returns samples to repeat. Each worker starts at a different position.</summary>
    private SampleRange Repeat(in TrainingPlan plan, int count)
    {
        long all = Math.Max(1, request.Data == DataKind.Own ? request.SamplesOfAllEpochs : plan.Total);
        long first = ((long)(Lot(lane: -1) * all) / count * count + _repeated) % all;
        _repeated += count;
        return new(first, count);
    }

    /// <summary>Returns a number in [0, 1) that differs between workers, so that they rarely steal the same chunk.</summary>
    private double Lot(int lane) =>
        (XxHash3.HashToUInt64(MemoryMarshal.AsBytes(new ReadOnlySpan<int>(in lane)), (long)id) >> 11) / (double)(1UL << 53);
}
