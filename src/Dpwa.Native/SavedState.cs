using System.Globalization;
using Dpwa.Replication;

namespace Dpwa.Native;

/// <summary>Converts a worker's state to and from text: the version, the clock, the step and the state of the run.</summary>
internal static class SavedState
{
    private const string Version = "6";

    public static string Write(CheckpointState state) => FormattableString.Invariant($"{Version} {state.Clock} {state.Step} {state.Run}");

    /// <exception cref="ArgumentException">The text is damaged.</exception>
    public static CheckpointState Read(string? text) =>
        text?.Split(' ') is [Version, var clockText, var stepText, [_, ..] run]
        && double.TryParse(clockText, CultureInfo.InvariantCulture, out double clock)
        && long.TryParse(stepText, CultureInfo.InvariantCulture, out long step)
            ? new(clock, step, run)
            : throw new ArgumentException("The saved state is corrupted, or was written by a different version of Dpwa.");
}
