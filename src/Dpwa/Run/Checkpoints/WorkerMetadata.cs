using System.Globalization;
using Dpwa.Run.Replicas;
using Dpwa.Transport;

namespace Dpwa.Run.Checkpoints;

/// <summary>Converts a worker's state to and from checkpoint metadata.</summary>
internal static class WorkerMetadata
{
    private const string Clock = "dpwa.clock", Round = "dpwa.round", Run = "dpwa.run";

    public static Dictionary<string, string> Of(WorkerState state) => new(StringComparer.Ordinal)
    {
        [Clock] = state.Clock.ToString("R", CultureInfo.InvariantCulture),
        [Round] = state.Round.ToString(CultureInfo.InvariantCulture),
        [Run] = state.Run,
    };

    /// <summary>Returns the saved state, and rejects the file if it has none.</summary>
    public static WorkerState Read(CheckpointFile file)
    {
        if (double.TryParse(file.Texts.GetValueOrDefault(Clock), CultureInfo.InvariantCulture, out double clock)
            && long.TryParse(file.Texts.GetValueOrDefault(Round), CultureInfo.InvariantCulture, out long round)
            && file.Texts.TryGetValue(Run, out string? run))
        {
            var state = new WorkerState(clock, round, run);
            if (RunCheckpoint.ProblemOf(state) is { } problem)
                file.Refuse(problem);
            return state;
        }

        file.Refuse("it contains no worker state (to load only the model, do not pass the worker, which then starts at step 0)");
        return new(0, 0);
    }
}
