using System.IO.Hashing;
using System.Runtime.InteropServices;

namespace Dpwa.Progress;

/// <summary>A range of positions, counted through all epochs, in the common data set or in this worker's own.</summary>
internal readonly record struct SampleRange(long First, int Count);

/// <summary>The samples of one batch.</summary>
/// <param name="Plan">The plan under which they were drawn.</param>
/// <param name="Samples">The samples to read.</param>
/// <param name="Claims">The entries for the ledger, once they have been trained on. Repeated samples have none.</param>
internal sealed record DrawnBatch(TrainingPlan Plan, List<SampleRange> Samples, List<LaneRange> Claims)
{
    public int Count => Samples.Sum(range => range.Count);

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

    /// <summary>The lane that this worker is reading, and the cursor at which it has stopped.</summary>
    private (int Lane, long Cursor) _reading = (-1, 0);
    private long _repeated;

    /// <summary>Returns the next batch. If too few samples are left, it repeats others.</summary>
    /// <param name="ledger">A copy of the model's ledger, including the batches that are drawn but not trained yet. It is changed.</param>
    /// <param name="count">The number of samples.</param>
    /// <param name="isAlone">true if the worker has no peers. It then reads in order, and an epoch's last batch may be smaller.</param>
    public DrawnBatch Draw(Ledger ledger, int count, bool isAlone)
    {
        var batch = new DrawnBatch(ledger.Plan, new(1), new(1));
        int left = request.Data == DataKind.Own ? DrawOwn(ledger, batch, count) : DrawCommon(ledger, batch, count, isAlone);
        if (left > 0 && (!isAlone || left == count))
            batch.Samples.Add(Repeat(ledger.Plan, left));
        return batch;
    }

    /// <summary>Draws from the lanes of all ranks. Returns the number of samples that are still missing.</summary>
    private int DrawCommon(Ledger ledger, DrawnBatch batch, int count, bool isAlone)
    {
        TrainingPlan plan = ledger.Plan;
        while (count > 0 && NextLane(ledger, isAlone) is var lane and >= 0)
        {
            long start = ledger.Cursors[lane], first = plan.PositionOf(lane, start);
            if (isAlone && request.Data == DataKind.Divided)
                count = (int)Math.Min(count, request.Samples - first % request.Samples);
            long end = Math.Min(start + count, Math.Min((start / plan.Chunk + 1) * plan.Chunk, plan.LengthOf(lane)));
            batch.Samples.Add(new(first, (int)(end - start)));
            batch.Claims.Add(new(lane, start, end));
            (ledger.Cursors[lane], _reading, count) = (end, (lane, end), count - (int)(end - start));
        }

        return count;
    }

    /// <summary>Draws from this worker's own data set. Returns the number of samples that are still missing.</summary>
    private int DrawOwn(Ledger ledger, DrawnBatch batch, int count)
    {
        if (rank >= ledger.Plan.WorldSize || ledger.Cursors[rank] == TrainingPlan.WholeShare)
            return count;
        (long start, long all) = (ledger.Cursors[rank], request.SamplesOfAllEpochs);
        long first = (long)(((Int128)start * all + TrainingPlan.WholeShare - 1) / TrainingPlan.WholeShare);
        int taken = (int)Math.Min(count, all - first);
        batch.Samples.Add(new(first, taken));
        batch.Claims.Add(new(rank, start, (long)((Int128)(first + taken) * TrainingPlan.WholeShare / all)));
        return count - taken;
    }

    /// <summary>
    /// Returns the lane to read, or −1 if all are exhausted. The worker stays in a chunk until it ends or a peer advances
    /// in it.
    /// </summary>
    private int NextLane(Ledger ledger, bool isAlone)
    {
        TrainingPlan plan = ledger.Plan;
        (int reading, long stop) = _reading;
        bool isCurrent = reading >= 0 && reading < plan.Lanes && ledger.Cursors[reading] == stop;
        if (isCurrent && stop % plan.Chunk != 0 && stop < plan.LengthOf(reading))
            return reading;

        (int chosen, double oldest) = (-1, double.PositiveInfinity);
        for (int lane = 0; lane < plan.Lanes; lane++)
        {
            long cursor = ledger.Cursors[lane];
            bool isOwn = isAlone || plan.OwnerOf(lane) == rank, isBegun = !isAlone && cursor % plan.Chunk != 0;
            double round = cursor / plan.Chunk + (isOwn ? (double)lane / plan.Lanes : Deferral + Lot(lane)) + (isBegun ? Deferral : 0);
            if (round < oldest && cursor < plan.LengthOf(lane))
                (chosen, oldest) = (lane, round);
        }

        return chosen;
    }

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
