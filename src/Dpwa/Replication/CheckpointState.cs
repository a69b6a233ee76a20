using Dpwa.Transport.Wire;
using Google.Protobuf;

namespace Dpwa.Replication;

/// <summary>
/// The state of a worker besides its model. Save it with a checkpoint of the model and restore both together.
/// It contains nothing about peers: a restarted worker learns that again.
/// </summary>
/// <param name="Clock">The clock: finite, at least 0.</param>
/// <param name="Step">The number of steps that have started, from 0 to 2^53. It determines local steps.</param>
/// <param name="Run">The run's ID, the model's ledger and the workers' counts, in Base64; empty if the checkpoint has none.</param>
internal sealed record CheckpointState(double Clock, long Step, string Run = "")
{
    /// <summary>The largest valid step, far from an overflow.</summary>
    internal const ulong MaxStep = 1UL << 53;

    /// <summary>Reads the result of <see cref="ToText"/>.</summary>
    /// <exception cref="ArgumentException">The text is damaged.</exception>
    public static CheckpointState Parse(string? text) =>
        Protobuf.TryDecodeBase64(text ?? "", Schema.WorkerState.Parser, From)
        ?? throw new ArgumentException(
            "Cannot resume the run: the saved state is corrupted, or was written by a version of Dpwa from before protocol version 29. "
                + "The weights are not affected. To start a new run from them, load only the model from the checkpoint.");

    /// <summary>Returns the text that a program stores in its own checkpoint.</summary>
    public string ToText() =>
        Protobuf.EncodeBase64(new Schema.WorkerState { Clock = Clock, Step = Step, Run = ByteString.FromBase64(Run) });

    /// <summary>Returns the reason why the state is invalid, or null.</summary>
    internal string? Problem()
    {
        if (!double.IsFinite(Clock) || Clock < 0)
            return $"the clock {Clock} must be finite and non-negative";
        if (Step is < 0 or > (long)MaxStep)
            return $"the step {Step} must be between 0 and 2^53";
        return null;
    }

    private static CheckpointState From(Schema.WorkerState fields)
    {
        Untrusted.Require(!fields.Run.IsEmpty);
        return new CheckpointState(fields.Clock, fields.Step, fields.Run.ToBase64());
    }
}
