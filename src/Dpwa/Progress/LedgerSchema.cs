using Dpwa.Transport.Wire;

namespace Dpwa.Progress;

/// <summary>Converts a <see cref="Ledger"/> to and from its schema, for files and for the messages outside a step.</summary>
/// <remarks>This allocates, so the messages of a step use <see cref="LedgerFormat"/>, which has the same limits.</remarks>
internal static class LedgerSchema
{
    public static Schema.Ledger ToSchema(this Ledger ledger)
    {
        var fields = new Schema.Ledger();
        for (int i = 0; i <= ledger.Steps.LastIndexOfAnyExcept(0u); i++)
            fields.Counters.Add(CounterOf(ledger, i));
        if (!ledger.Plan.Exists)
            return fields;

        fields.Plan = PlanOf(ledger);
        fields.Cursors.AddRange(ledger.Cursors.ToArray());
        fields.ShardLengths.AddRange(ledger.Stream?.Lengths.ToArray() ?? []);
        fields.Gaps = RangesOf(ledger.Gaps);
        fields.Unsent = RangesOf(ledger.Unsent);
        fields.Repeats = RangesOf(ledger.Repeats);
        fields.UnlistedGaps = ledger.UnlistedGaps;
        fields.Abandoned = ledger.Abandoned;
        fields.RepeatRequest = ledger.RepeatRequest;
        return fields;
    }

    public static Ledger From(Schema.Ledger? fields)
    {
        Untrusted.Require(fields is { Counters.Count: <= Ledger.Counters });
        var ledger = new Ledger();
        foreach ((int i, Schema.StepCounter counter) in fields.Counters.Index())
        {
            ledger.Steps[i] = counter.Steps;
            ledger.Received[i] = counter.Steps - (uint)Untrusted.Number(counter.Missed, counter.Steps);
        }

        if (fields.Plan is null)
            return ledger;
        ledger.Begin(From(fields.Plan), Untrusted.Number(fields.Plan.Creator));
        ReadPositions(fields, ledger);
        foreach ((int i, Schema.StepCounter counter) in fields.Counters.Index())
            ledger.Tallies[i] = TallyOf(counter);

        AddRanges(fields.Gaps, ledger.Gaps, ledger.Cursors);
        AddRanges(fields.Unsent, ledger.Unsent, ledger.Cursors);
        AddRanges(fields.Repeats, ledger.Repeats, ledger.Cursors);
        ledger.UnlistedGaps = Untrusted.Number(fields.UnlistedGaps, LedgerFormat.MaxCount);
        ledger.Abandoned = Untrusted.Number(fields.Abandoned, LedgerFormat.MaxCount);
        ledger.RepeatRequest = Untrusted.Number(fields.RepeatRequest, LedgerFormat.MaxCount);
        return ledger;
    }

    private static Schema.StepCounter CounterOf(Ledger ledger, int index)
    {
        Tally tally = ledger.Plan.Exists ? ledger.Tallies[index] : default;
        return new Schema.StepCounter
        {
            Steps = ledger.Steps[index],
            Missed = ledger.Steps[index] - ledger.Received[index],
            Samples = Math.Min(tally.Samples, Tally.MaxCount),
            SkippedSamples = Math.Min(tally.Skipped, Tally.MaxCount),
            Tokens = Math.Min(tally.Tokens, Tally.MaxCount),
            LossSteps = Math.Min(tally.LossSteps, Tally.MaxCount),
            LossSum = tally.LossSum,
        };
    }

    private static Tally TallyOf(Schema.StepCounter counter)
    {
        Untrusted.Require(Math.Abs(counter.LossSum) <= Tally.MaxLossSum);
        double lossSum = counter.LossSteps > 0 ? counter.LossSum : 0;
        return new Tally(Count(counter.Samples), Count(counter.Tokens), Count(counter.LossSteps), lossSum, Count(counter.SkippedSamples));

        static long Count(long value) => Untrusted.Number(value, Tally.MaxCount);
    }

    private static Schema.Plan PlanOf(Ledger ledger) => new()
    {
        Terms = ledger.Plan.Terms.ToSchema(),
        Total = ledger.Plan.Total,
        WorldSize = ledger.Plan.WorldSize,
        Batch = ledger.Plan.Batch,
        Chunk = ledger.Plan.Chunk,
        Seed = ledger.Plan.Seed,
        IsSharded = ledger.Plan.IsSharded,
        Creator = ledger.Creator,
    };

    private static TrainingPlan From(Schema.Plan fields)
    {
        var plan = new TrainingPlan(PlanTerms.From(fields.Terms), fields.Total, fields.WorldSize, fields.Batch, fields.Chunk, fields.Seed)
        {
            IsSharded = fields.IsSharded,
        };
        Untrusted.Require(plan is { Exists: true, IsValid: true });
        return plan;
    }

    /// <summary>Reads the cursors, and the lengths of a stream's shards.</summary>
    private static void ReadPositions(Schema.Ledger fields, Ledger ledger)
    {
        TrainingPlan plan = ledger.Plan;
        Untrusted.Require(fields.Cursors.Count == plan.Stripes);
        foreach ((int stripe, long cursor) in fields.Cursors.Index())
            ledger.Cursors[stripe] = Untrusted.Number(cursor, plan.LengthOf(stripe));

        Untrusted.Require(fields.ShardLengths.Count == (plan.IsStream ? plan.Shards : 0));
        foreach ((int shard, long length) in fields.ShardLengths.Index())
        {
            Untrusted.Require(length is >= StreamLengths.Unknown and < TrainingPlan.MaxSamples);
            ledger.Stream!.Add(shard, length);
        }
    }

    private static Schema.Ranges? RangesOf(RangeSet samples)
    {
        if (samples.IsEmpty)
            return null;
        var fields = new Schema.Ranges();
        foreach (StripeRange range in samples.Ranges)
        {
            fields.Stripes.Add(range.Stripe);
            fields.Starts.Add(range.Start);
            fields.Lengths.Add(range.Length);
        }

        return fields;
    }

    /// <summary>Adds samples that lie before the cursors.</summary>
    private static void AddRanges(Schema.Ranges? fields, RangeSet samples, ReadOnlySpan<long> cursors)
    {
        if (fields is null)
            return;
        int count = Untrusted.Number(fields.Stripes.Count, RangeSet.MaxRangesIn(cursors.Length));
        Untrusted.Require(fields.Starts.Count == count && fields.Lengths.Count == count);
        for (int i = 0; i < count; i++)
        {
            int stripe = Untrusted.Number(fields.Stripes[i], cursors.Length - 1);
            long start = Untrusted.Number(fields.Starts[i], cursors[stripe]);
            long length = Untrusted.Number(fields.Lengths[i], cursors[stripe] - start);
            samples.Add(new StripeRange(stripe, start, start + length));
        }
    }
}
