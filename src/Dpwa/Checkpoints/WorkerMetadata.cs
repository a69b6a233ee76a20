using System.Globalization;
using Dpwa.Replication;

namespace Dpwa.Checkpoints;

/// <summary>Converts a worker's state to and from checkpoint metadata.</summary>
internal static class WorkerMetadata
{
    private const string Clock = "dpwa.clock";
    private const string Step = "dpwa.step";
    private const string Run = "dpwa.run";

    public static Dictionary<string, string> Of(CheckpointState state) => new(StringComparer.Ordinal)
    {
        [Clock] = state.Clock.ToString("R", CultureInfo.InvariantCulture),
        [Step] = state.Step.ToString(CultureInfo.InvariantCulture),
        [Run] = state.Run,
    };

    /// <summary>Returns the saved state, and rejects the file if it has none.</summary>
    public static CheckpointState Read(CheckpointFile file)
    {
        if (double.TryParse(file.Texts.GetValueOrDefault(Clock), CultureInfo.InvariantCulture, out double clock)
            && long.TryParse(file.Texts.GetValueOrDefault(Step), CultureInfo.InvariantCulture, out long step)
            && file.Texts.TryGetValue(Run, out string? run))
        {
            var state = new CheckpointState(clock, step, run);
            if (RunCheckpoint.ProblemOf(state) is { } problem)
                file.Refuse(problem);
            return state;
        }

        file.Refuse("it contains no worker state (to load only the model, do not pass the worker, which then starts at step 0)");
        return new(0, 0);
    }
}
