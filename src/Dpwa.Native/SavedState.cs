using Dpwa.Replication;
using Dpwa.Transport.Wire;
using Google.Protobuf;

namespace Dpwa.Native;

/// <summary>Converts a worker's state to and from the text that a program stores in its own checkpoint.</summary>
internal static class SavedState
{
    public static string Write(CheckpointState state) =>
        Protobuf.EncodeBase64(new Schema.WorkerState { Clock = state.Clock, Step = state.Step, Run = ByteString.FromBase64(state.Run) });

    /// <exception cref="ArgumentException">The text is damaged.</exception>
    public static CheckpointState Read(string? text) =>
        Protobuf.TryDecodeBase64(text ?? "", Schema.WorkerState.Parser, From)
        ?? throw new ArgumentException(
            "Cannot resume the run: the saved state is corrupted, or was written by a version of Dpwa from before protocol version 29. "
                + "The weights are not affected. To start a new run from them, load only the model from the checkpoint.");

    private static CheckpointState From(Schema.WorkerState fields)
    {
        Untrusted.Require(!fields.Run.IsEmpty);
        return new CheckpointState(fields.Clock, fields.Step, fields.Run.ToBase64());
    }
}
