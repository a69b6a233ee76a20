using System.IO.Hashing;
using System.Runtime.InteropServices;

namespace Dpwa.Progress;

/// <summary>Ranks the unread chunks of a plan for one worker, which reads the chunk with the lowest <i>turn</i> next.</summary>
/// <remarks>
/// A chunk's turn is its position in the plan, plus penalties if it belongs to another rank or has been started. So a
/// worker reads its own chunks until another rank falls well behind. The penalties differ a little between workers,
/// so that they rarely steal the same chunk.
/// </remarks>
/// <param name="rank">The worker's rank, or <see cref="SampleSelector.NoRank"/>.</param>
/// <param name="id">The worker's ID, which seeds its <see cref="Jitter"/>.</param>
internal sealed class ReadingOrder(int rank, ulong id)
{
    /// <summary>
    /// The priority penalty, in rounds, for a chunk of another rank, and again for a chunk that has been started. A round
    /// is one chunk in each stripe.
    /// </summary>
    private const int Deferral = 2;

    /// <summary>
    /// The penalty for a chunk of another rank in a stream. The reader keeps the samples that it skips in memory, so
    /// this counts rows, which are shorter than rounds.
    /// </summary>
    private const int StreamDeferral = 6;

    /// <summary>The number of rows by which that penalty differs between workers.</summary>
    private const int StreamSpread = 2;

    /// <summary>The same in a sharded stream, where a row has only one chunk.</summary>
    private const int ShardSpread = 8;

    /// <summary>The least penalty, in passes, for another rank's shard.</summary>
    private const double ShardDeferral = 1.25;

    /// <summary>A turn before that of any other chunk.</summary>
    private const double FirstTurn = -1;

    /// <summary>Returns the turn of a stream's shard, given its first unread position and its length, if known.</summary>
    public double TurnOfShard(int shard, long firstUnread, long length)
    {
        long pass = length > 0 ? firstUnread / length : 0;
        if (shard == rank)
            return pass;

        // To enter another rank's shard, a worker must read it up to its cursor. So it does that only if its own
        // shard is exhausted, or more than a pass ahead.
        double penalty = ShardDeferral + Jitter(shard) / 2;
        return pass + penalty;
    }

    /// <summary>Returns the turn of the next samples of a stripe. A worker that is alone treats all stripes as its own.</summary>
    public double TurnOf(in TrainingPlan plan, in StripeRange next, bool isRepeat, bool isAlone)
    {
        bool isOwn = isAlone || plan.OwnerOf(next.Stripe) == rank;
        bool isBegun = !isAlone && next.Start % plan.Chunk != 0;
        if (plan.IsStream)
            return TurnInStream(plan, next, isOwn, isBegun);
        if (isRepeat)
            return TurnOfRepeat(plan, next);

        double turn = next.Start / plan.Chunk;
        turn += isOwn ? (double)next.Stripe / plan.Stripes : Deferral + Jitter(next.Stripe);
        if (isBegun)
            turn += Deferral;
        return turn;
    }

    /// <summary>Returns a pseudorandom number in [0, 1) that depends only on the worker and the key.</summary>
    public double Jitter(int key)
    {
        ulong hash = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(new ReadOnlySpan<int>(in key)), (long)id);

        // Only as many bits are used as a double can hold exactly, so that the quotient is never rounded up to 1.
        const int precision = 53;
        return (hash >> (64 - precision)) / (double)(1UL << precision);
    }

    private double TurnInStream(in TrainingPlan plan, in StripeRange next, bool isOwn, bool isBegun)
    {
        int spread = plan.IsSharded ? ShardSpread : StreamSpread;
        double turn = plan.RowOf(next.Stripe, next.Start);
        if (!isOwn)
            turn += StreamDeferral + spread * TurnAmongRanks(plan, next.Stripe);
        if (isBegun)
            turn += spread;
        return turn;
    }

    /// <summary>Lost samples mostly belong to one rank, so its stripes are dealt out to all. A worker reads its part first.</summary>
    private double TurnOfRepeat(in TrainingPlan plan, in StripeRange repeat)
    {
        int reader = (repeat.Stripe + repeat.Stripe / plan.WorldSize) % plan.WorldSize;
        return reader == rank ? FirstTurn : repeat.Start / plan.Chunk + Deferral + Jitter(repeat.Stripe);
    }

    /// <summary>
    /// Returns a number in [0, 1) that gives each rank a different first choice. A stream offers only a few neighboring
    /// chunks, so random choices would often collide.
    /// </summary>
    private double TurnAmongRanks(in TrainingPlan plan, int stripe)
    {
        int indexAmongOwnersStripes = stripe / plan.WorldSize;
        int preference = (indexAmongOwnersStripes + rank + 1) % plan.WorldSize;
        return (preference + Jitter(stripe) / 2) / plan.WorldSize;
    }
}
