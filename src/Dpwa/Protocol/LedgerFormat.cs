using Dpwa.Progress;

namespace Dpwa.Protocol;

/// <summary>Encodes and decodes a <see cref="Ledger"/>, for messages and checkpoints.</summary>
internal static class LedgerFormat
{
    public static int MaxBytes(Ledger ledger) => 128 + 5 * Ledger.Counters + 8 * ledger.Cursors.Length;

    public static void Write(ref WireWriter writer, Ledger ledger)
    {
        ReadOnlySpan<uint> steps = ledger.Steps[..(ledger.Steps.LastIndexOfAnyExcept(0u) + 1)];
        writer.Number(steps.Length);
        foreach (uint count in steps)
            writer.Number(count);

        TrainingPlan plan = ledger.Plan;
        writer.Number(plan.WorldSize);
        if (!plan.Exists)
            return;
        writer.Fixed(plan.Terms);
        writer.Number(plan.Total);
        writer.Number(plan.Batch);
        writer.Number(plan.Chunk);
        writer.Fixed(plan.Seed);
        writer.Number(ledger.Founder);
        foreach (long cursor in ledger.Cursors)
            writer.Number(cursor);
    }

    /// <summary>Replaces a ledger with untrusted bytes. If the reader fails, the ledger is consistent but meaningless.</summary>
    public static void Read(ref WireReader reader, Ledger ledger)
    {
        ledger.Steps.Clear();
        foreach (ref uint count in ledger.Steps[..(int)reader.Number(Ledger.Counters)])
            count = (uint)reader.Number(uint.MaxValue);

        int worldSize = (int)reader.Number(TrainingPlan.MaxWorldSize);
        TrainingPlan plan = worldSize == 0 ? default : new(
            reader.Fixed<RunTerms>(), reader.Number(TrainingPlan.MaxSamples), worldSize, (int)reader.Number(int.MaxValue),
            reader.Number(TrainingPlan.MaxChunk), reader.Fixed<long>());
        if (worldSize == 0 || !reader.Require(plan is { Exists: true, IsValid: true }))
        {
            ledger.Begin(default, founder: 0);
            return;
        }

        ledger.Begin(plan, founder: (int)reader.Number(int.MaxValue));
        for (int lane = 0; lane < plan.Lanes; lane++)
            ledger.Cursors[lane] = reader.Number(plan.LengthOf(lane));
    }
}
