using Dpwa.Transport.Wire;

namespace Dpwa.Progress;

/// <summary>Encodes and decodes a <see cref="Ledger"/> without allocating, for the messages of a step. It is never stored.</summary>
/// <remarks>
/// The encoding begins with the step counters, up to the last one that is not zero. The world size follows, where 0
/// means that there is no plan and ends the encoding. Otherwise, the plan, the cursors, the lengths of a stream's
/// shards, the tallies and the sets of samples follow. Most numbers have a variable length, and each is read with an
/// upper limit, because the bytes are untrusted.
/// </remarks>
internal static class LedgerFormat
{
    /// <summary>The limit of the counts of samples, and of the numbers of requests.</summary>
    public const long MaxCount = 1L << 60;

    /// <summary>Returns the size of a buffer that is large enough for a ledger.</summary>
    public static int MaxBytes(Ledger ledger)
    {
        const int fixedBytes = 168;
        const int bytesPerCounter = 10;
        const int bytesPerTally = 40;
        const int bytesPerPosition = 8;
        const int bytesPerRange = 20;

        int positions = ledger.Cursors.Length + ledger.Plan.Shards;
        int ranges = ledger.Gaps.Ranges.Length + ledger.Unsent.Ranges.Length + ledger.Repeats.Ranges.Length;
        return fixedBytes + bytesPerCounter * Ledger.Counters + bytesPerTally * ledger.Tallies.Length
            + bytesPerPosition * positions + bytesPerRange * ranges;
    }

    public static void Write(ref WireWriter writer, Ledger ledger)
    {
        int usedCounters = ledger.Steps.LastIndexOfAnyExcept(0u) + 1;
        ReadOnlySpan<uint> steps = ledger.Steps[..usedCounters];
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

        ReadPlanAndSamples(ref reader, ledger, counters);
    }

    private static void ReadPlanAndSamples(ref WireReader reader, Ledger ledger, int counters)
    {
        if (TryReadPlan(ref reader) is not { } plan)
        {
            ledger.Begin(plan: default, creator: 0);
            return;
        }

        ledger.Begin(plan, creator: (int)reader.Number(int.MaxValue));
        for (int stripe = 0; stripe < plan.Stripes; stripe++)
            ledger.Cursors[stripe] = reader.Number(plan.LengthOf(stripe));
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

    /// <summary>Returns null if there is no plan, or if it is invalid, in which case the reader fails.</summary>
    private static TrainingPlan? TryReadPlan(ref WireReader reader)
    {
        int worldSize = (int)reader.Number(TrainingPlan.MaxWorldSize);
        if (worldSize == 0)
            return null;

        PlanTerms terms = reader.Fixed<PlanTerms>();
        long total = reader.Number(TrainingPlan.MaxSamples);
        int batch = (int)reader.Number(int.MaxValue);
        long chunk = reader.Number(TrainingPlan.MaxChunk);
        long seed = reader.Fixed<long>();
        bool isSharded = reader.Number(1) == 1;

        var plan = new TrainingPlan(terms, total, worldSize, batch, chunk, seed) { IsSharded = isSharded };
        bool isValid = reader.Require(plan is { Exists: true, IsValid: true });
        return isValid ? plan : null;
    }

    private static void Write(ref WireWriter writer, RangeSet samples)
    {
        writer.Number(samples.Ranges.Length);
        foreach (StripeRange range in samples.Ranges)
        {
            writer.Number(range.Stripe);
            writer.Number(range.Start);
            writer.Number(range.Length);
        }
    }

    /// <summary>Reads samples that lie before the cursors.</summary>
    private static void Read(ref WireReader reader, RangeSet samples, scoped ReadOnlySpan<long> cursors)
    {
        for (long left = reader.Number(RangeSet.MaxRangesIn(cursors.Length)); left > 0; left--)
        {
            int stripe = (int)reader.Number(cursors.Length - 1);
            long start = reader.Number(cursors[stripe]);
            long length = reader.Number(cursors[stripe] - start);
            samples.Add(new StripeRange(stripe, start, start + length));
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
        bool isValid = Math.Abs(sum) <= Tally.MaxLossSum;
        return reader.Require(isValid) ? new Tally(samples, tokens, steps, sum, skipped) : default;
    }
}
