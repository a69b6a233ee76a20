using Dpwa.Join;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport.Wire;

namespace Dpwa.Checkpoints;

/// <summary>The state of a run in a checkpoint: the model's ledger, and the <see cref="RunDescription"/>.</summary>
/// <remarks>
/// The program saves its checkpoints in its own format. The engine's part is therefore one Base64 text in the
/// <see cref="CheckpointState"/>, which the program stores without interpreting it. <see cref="Capture"/> creates that
/// state. After loading, <see cref="ProblemOf"/> validates it, and <see cref="Import"/> applies it.
/// </remarks>
internal static class RunCheckpoint
{
    /// <summary>Returns the state that belongs to the live model now. It is encoded only if a checkpoint needs it.</summary>
    public static Lazy<CheckpointState> Capture(ReplicaHistory history, RunEntry entry)
    {
        RunDescription run = entry.Describe(isForCheckpoint: true);
        var state = new CheckpointState(history.Version.Clock, history.Step);
        var contents = new Contents(entry.Source, history.LiveLedger(copy: new Ledger()), run);
        return new Lazy<CheckpointState>(() => state with { Run = Encode(contents) });
    }

    /// <summary>Returns the reason why a state is invalid, or null.</summary>
    public static string? ProblemOf(CheckpointState state)
    {
        if (state.Problem() is { } problem)
            return problem;
        if (state.Run.Length > 0 && TryDecode(state.Run) is null)
        {
            return "its run state is corrupted, or was written by a version of Dpwa from before protocol version 29. You can still "
                + $"start a new run from its weights, with {Wording.Current.LoadWeights}";
        }

        return null;
    }

    /// <summary>Continues from a valid state.</summary>
    public static void Import(CheckpointState state, ReplicaHistory history, RunEntry entry)
    {
        Contents? saved = TryDecode(state.Run);
        history.Restore(state, saved?.Ledger);
        entry.Experiment.HasCheckpoint = true;
        entry.Experiment.Restored = saved?.Run.Fingerprints ?? [];
        if (saved is not null)
            entry.Apply(saved.Run, isLive: false);
        entry.Rollback.Load(state.Run, saved?.Source ?? default);
    }

    /// <summary>Returns the source and the progress of a checkpoint; null if it has no valid state.</summary>
    public static FoundCheckpoint? Describe(string name, CheckpointState? state) =>
        TryDecode(state?.Run ?? "") is { } saved ? new FoundCheckpoint(name, saved.Source, saved.Ledger.ContainedSteps) : null;

    private static string Encode(Contents contents) => Protobuf.EncodeBase64(new Schema.RunCheckpoint
    {
        Scope = contents.Source.Scope,
        Training = contents.Source.Training,
        Rank = contents.Source.Rank,
        Ledger = contents.Ledger.ToSchema(),
        Run = contents.Run.ToSchema(),
    });

    private static Contents? TryDecode(string text) => Protobuf.TryDecodeBase64(text, Schema.RunCheckpoint.Parser, From);

    private static Contents From(Schema.RunCheckpoint fields)
    {
        var source = new CheckpointSource(fields.Scope, (byte)Untrusted.Number(fields.Training, byte.MaxValue), fields.Rank);
        return new Contents(source, LedgerSchema.From(fields.Ledger), RunDescription.From(fields.Run));
    }

    private sealed record Contents(CheckpointSource Source, Ledger Ledger, RunDescription Run);
}
