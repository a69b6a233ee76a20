using System.Globalization;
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
internal static class CheckpointCodec
{
    private const string ClockKey = "dpwa.clock";
    private const string StepKey = "dpwa.step";
    private const string RunKey = "dpwa.run";

    /// <summary>Returns the state that belongs to the live model now. It is encoded only if a checkpoint needs it.</summary>
    public static Lazy<CheckpointState> Capture(ReplicaLedgers ledgers, Handover handover)
    {
        RunDescription run = handover.Describe(isForCheckpoint: true);
        var state = new CheckpointState(ledgers.Version.Clock, ledgers.Step);
        var contents = new Contents(handover.Source, ledgers.LiveLedger(copy: new Ledger()), run);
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
    public static void Import(CheckpointState state, ReplicaLedgers ledgers, Handover handover)
    {
        Contents? saved = TryDecode(state.Run);
        ledgers.Restore(state, saved?.Ledger);
        handover.Experiment.HasCheckpoint = true;
        handover.Experiment.Restored = saved?.Run.Fingerprints ?? [];
        if (saved is not null)
            handover.Apply(saved.Run, isLive: false);
        handover.Rollback.Load(state.Run, saved?.Source ?? default);
    }

    /// <summary>Returns the source and the progress of a checkpoint; null if it has no valid state.</summary>
    public static FoundCheckpoint? Describe(string name, CheckpointState? state) =>
        TryDecode(state?.Run ?? "") is { } saved ? new FoundCheckpoint(name, saved.Source, saved.Ledger.ContainedSteps) : null;

    /// <summary>Returns a state as the metadata of a <see cref="CheckpointFile"/>.</summary>
    public static Dictionary<string, string> ToMetadata(CheckpointState state) => new(StringComparer.Ordinal)
    {
        [ClockKey] = state.Clock.ToString("R", CultureInfo.InvariantCulture),
        [StepKey] = state.Step.ToString(CultureInfo.InvariantCulture),
        [RunKey] = state.Run,
    };

    /// <summary>Returns the saved state, and rejects the file if it has none.</summary>
    public static CheckpointState FromMetadata(CheckpointFile file)
    {
        if (double.TryParse(file.Texts.GetValueOrDefault(ClockKey), CultureInfo.InvariantCulture, out double clock)
            && long.TryParse(file.Texts.GetValueOrDefault(StepKey), CultureInfo.InvariantCulture, out long step)
            && file.Texts.TryGetValue(RunKey, out string? run))
        {
            var state = new CheckpointState(clock, step, run);
            if (ProblemOf(state) is { } problem)
                file.Refuse(problem);
            return state;
        }

        file.Refuse("it contains no worker state (to load only the model, do not pass the worker, which then starts at step 0)");
        return new(0, 0);
    }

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
