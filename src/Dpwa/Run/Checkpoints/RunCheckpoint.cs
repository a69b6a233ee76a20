using System.Buffers.Text;
using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Checkpoints;

/// <summary>The state of a run in a checkpoint: its ID and method, the model's lineage and ledger, and the counts of the workers.</summary>
internal static class RunCheckpoint
{
    /// <summary>Returns the state that belongs to the live model.</summary>
    public static WorkerState Export(ReplicaClock clock, Heartbeats heartbeats)
    {
        RunId id = heartbeats.Id;
        Ledger ledger = clock.LiveLedger(new());
        bool continues = id.IsResumable;
        byte[] record = RecordFormat.Encode(heartbeats.Counts());
        byte[] bytes = new byte[8 + LedgerFormat.MaxBytes(ledger)];
        var writer = new WireWriter(bytes);
        writer.Fixed(continues ? id.Value : 0);
        writer.Fixed(continues ? clock.Version.Lineage : default);
        writer.Fixed(continues ? heartbeats.Stamp.Method.Saved : default);
        LedgerFormat.Write(ref writer, ledger);
        return new(clock.Version.Clock, clock.Step, Convert.ToBase64String([.. bytes.AsSpan(0, writer.Length), .. record]));
    }

    /// <summary>Returns the reason why a state is invalid, or null.</summary>
    public static string? ProblemOf(WorkerState state) =>
        state.Problem() ?? (state.Run.Length > 0 && TryDecode(state.Run) is null ? "its run state is corrupted" : null);

    /// <summary>Continues from a valid state.</summary>
    public static void Import(WorkerState state, ReplicaClock clock, Heartbeats heartbeats)
    {
        Contents? saved = TryDecode(state.Run);
        clock.Restore(state, saved?.Lineage ?? 0, saved?.Ledger);
        if (saved is not null)
            heartbeats.Restore(saved.Id, saved.Record);
        heartbeats.Count(saved?.Method.Saved ?? default);
    }

    private static Contents? TryDecode(string text)
    {
        var reader = new WireReader(Base64.IsValid(text) ? Convert.FromBase64String(text) : []);
        uint id = reader.Fixed<uint>();
        ushort lineage = reader.Fixed<ushort>();
        var ledger = new Ledger();
        MethodVote method = reader.Fixed<MethodVote>();
        LedgerFormat.Read(ref reader, ledger);
        return RecordFormat.TryDecode(reader.Rest) is { } record ? new(id, lineage, method, ledger, record) : null;
    }

    private sealed record Contents(uint Id, ushort Lineage, MethodVote Method, Ledger Ledger, RecordMessage Record);
}
