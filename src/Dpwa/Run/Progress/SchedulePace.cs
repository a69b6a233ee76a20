namespace Dpwa.Run.Progress;

/// <summary>The length of a run in each unit that a learning-rate scheduler may count.</summary>
/// <param name="Steps">The average number of steps per worker; 0 if it is not known.</param>
/// <param name="Epochs">The number of epochs; 0 if it is not known.</param>
/// <param name="Stretch">
/// The number of steps of a single process for each step of the run: about the world size for a length in epochs of common data, and
/// otherwise 1.
/// </param>
/// <param name="Accumulation">The number of batches in a step.</param>
internal readonly record struct RunLength(double Steps, double Epochs, double Stretch, int Accumulation);

/// <summary>The speed at which a learning-rate scheduler follows the run.</summary>
/// <param name="IsByEpoch">true if it counts the run's epochs; false if it counts its steps.</param>
/// <param name="Rate">The number of scheduler steps for each of these.</param>
internal readonly record struct SchedulePace(bool IsByEpoch, double Rate)
{
    /// <summary>A schedule may be this much shorter or longer than the run, as after a warmup that it does not include.</summary>
    private const double Tolerance = 0.15;

    /// <summary>Returns the pace of a scheduler; null if neither its interval nor its length tells it.</summary>
    /// <param name="interval">The interval that the program has stated, or null.</param>
    /// <param name="declared">The number of steps after which the schedule ends; 0 if its settings have none.</param>
    /// <param name="run">The length of the run.</param>
    public static SchedulePace? Of(SchedulerInterval? interval, double declared, in RunLength run)
    {
        // A schedule was created for a single process, unless it has the length of one rank under DistributedDataParallel.
        (SchedulerInterval Interval, SchedulePace Pace)[] candidates =
        [
            (SchedulerInterval.Step, new(false, run.Stretch)), (SchedulerInterval.Step, new(false, 1)),
            (SchedulerInterval.Batch, new(false, run.Stretch * run.Accumulation)), (SchedulerInterval.Batch, new(false, run.Accumulation)),
            (SchedulerInterval.Epoch, new(true, 1)),
        ];
        SchedulePace? best = null;
        double least = Tolerance;
        foreach ((_, SchedulePace pace) in candidates.Where(candidate => interval is null || candidate.Interval == interval))
        {
            double length = pace.Rate * (pace.IsByEpoch ? run.Epochs : run.Steps);
            if (declared > 0 && length > 0 && Math.Abs(declared / length - 1) is var error && error < least)
            {
                best = pace;
                least = error;
            }
        }

        return best ?? (interval is null ? null : Array.Find(candidates, candidate => candidate.Interval == interval).Pace);
    }
}
