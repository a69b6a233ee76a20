using Dpwa.Cluster.Membership;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Progress;

/// <summary>Encodes and decodes a <see cref="Ledger"/>, for messages and checkpoints.</summary>
internal static class LedgerFormat
{
    /// <summary>The limit of the counts of samples, and of the numbers of requests.</summary>
    private const long MaxCount = 1L << 60;

    public static int MaxBytes(Ledger ledger) =>
        168 + 10 * Ledger.Counters + 40 * ledger.Tallies.Length + 8 * (ledger.Cursors.Length + ledger.Plan.Shards)
        + 20 * (ledger.Gaps.Ranges.Length + ledger.Unsent.Ranges.Length + ledger.Repeats.Ranges.Length);

    public static void Write(ref WireWriter writer, Ledger ledger)
    {
        ReadOnlySpan<uint> steps = ledger.Steps[..(ledger.Steps.LastIndexOfAnyExcept(0u) + 1)];
        writer.Number(steps.Length);
        foreach (uint count in steps)
            writer.Number(count);
        for (int i = 0; i < steps.Length; i++)
            writer.Number(steps[i] - ledger.Received[i]);

        TrainingPlan plan = ledger.Plan;
        writer.Number(plan.WorldSize);
        if (!plan.Exists)
            return;
        writer.Fixed(plan.Terms);
        writer.Number(plan.Total);
        writer.Number(plan.Batch);
        writer.Number(plan.Chunk);
        writer.Fixed(plan.Seed);
        writer.Number(plan.IsSharded ? 1 : 0);
        writer.Number(ledger.Creator);
        foreach (long cursor in ledger.Cursors)
            writer.Number(cursor);
        foreach (long length in ledger.Stream is { } stream ? stream.Lengths : [])
            writer.Number(length - StreamLengths.Unknown);
        foreach (Tally tally in ledger.Tallies[..steps.Length])
            Write(ref writer, tally);
        Write(ref writer, ledger.Gaps);
        Write(ref writer, ledger.Unsent);
        Write(ref writer, ledger.Repeats);
        writer.Number(ledger.UnlistedGaps);
        writer.Number(ledger.Abandoned);
        writer.Number(ledger.RepeatRequest);
    }

    /// <summary>Replaces a ledger with untrusted bytes. If the reader fails, the ledger is consistent but meaningless.</summary>
    public static void Read(ref WireReader reader, Ledger ledger)
    {
        ledger.Steps.Clear();
        ledger.Received.Clear();
        ledger.Tallies.Clear();
        int counters = (int)reader.Number(Ledger.Counters);
        foreach (ref uint count in ledger.Steps[..counters])
            count = (uint)reader.Number(uint.MaxValue);
        for (int i = 0; i < counters; i++)
            ledger.Received[i] = ledger.Steps[i] - (uint)reader.Number(ledger.Steps[i]);

        ReadPlan(ref reader, ledger, counters);
    }

    private static void ReadPlan(ref WireReader reader, Ledger ledger, int counters)
    {
        int worldSize = (int)reader.Number(TrainingPlan.MaxWorldSize);
        TrainingPlan plan = worldSize == 0 ? default : new(
            reader.Fixed<RunTerms>(), reader.Number(TrainingPlan.MaxSamples), worldSize, (int)reader.Number(int.MaxValue),
            reader.Number(TrainingPlan.MaxChunk), reader.Fixed<long>())
        {
            IsSharded = reader.Number(1) == 1,
        };
        if (worldSize == 0 || !reader.Require(plan is { Exists: true, IsValid: true }))
        {
            ledger.Begin(default, creator: 0);
            return;
        }

        ledger.Begin(plan, creator: (int)reader.Number(int.MaxValue));
        for (int lane = 0; lane < plan.Lanes; lane++)
            ledger.Cursors[lane] = reader.Number(plan.LengthOf(lane));
        for (int shard = 0; plan.IsStream && shard < plan.Shards; shard++)
            ledger.Stream!.Add(shard, reader.Number(TrainingPlan.MaxSamples) + StreamLengths.Unknown);
        foreach (ref Tally tally in ledger.Tallies[..counters])
            tally = ReadTally(ref reader);
        Read(ref reader, ledger.Gaps, ledger.Cursors);
        Read(ref reader, ledger.Unsent, ledger.Cursors);
        Read(ref reader, ledger.Repeats, ledger.Cursors);
        ledger.UnlistedGaps = reader.Number(MaxCount);
        ledger.Abandoned = reader.Number(MaxCount);
        ledger.RepeatRequest = reader.Number(MaxCount);
    }

    private static void Write(ref WireWriter writer, RangeSet samples)
    {
        writer.Number(samples.Ranges.Length);
        foreach (LaneRange range in samples.Ranges)
        {
            writer.Number(range.Lane);
            writer.Number(range.Start);
            writer.Number(range.Length);
        }
    }

    /// <summary>Reads samples that lie before the cursors.</summary>
    private static void Read(ref WireReader reader, RangeSet samples, scoped ReadOnlySpan<long> cursors)
    {
        for (long left = reader.Number(Math.Max(RangeSet.MaxRanges, cursors.Length)); left > 0; left--)
        {
            int lane = (int)reader.Number(cursors.Length - 1);
            long start = reader.Number(cursors[lane]);
            samples.Add(new(lane, start, start + reader.Number(cursors[lane] - start)));
        }
    }

    private static void Write(ref WireWriter writer, in Tally tally)
    {
        foreach (long count in (ReadOnlySpan<long>)[tally.Samples, tally.Skipped, tally.Tokens, tally.LossSteps])
            writer.Number(Math.Min(count, Tally.MaxCount));
        if (tally.LossSteps > 0)
            writer.Fixed(tally.LossSum);
    }

    private static Tally ReadTally(ref WireReader reader)
    {
        long samples = reader.Number(Tally.MaxCount);
        long skipped = reader.Number(Tally.MaxCount);
        long tokens = reader.Number(Tally.MaxCount);
        long steps = reader.Number(Tally.MaxCount);
        double sum = steps > 0 ? reader.Fixed<double>() : 0;
        bool isValid = Math.Abs(sum) <= Tally.MaxLoss * Tally.MaxCount;
        return reader.Require(isValid) ? new(samples, tokens, steps, sum, skipped) : default;
    }
}
