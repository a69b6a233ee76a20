namespace Dpwa.Progress;

/// <summary>The length of a run in each unit that a learning-rate scheduler may count.</summary>
/// <param name="Steps">The average number of steps per worker; 0 if it is not known.</param>
/// <param name="Epochs">The number of epochs; 0 if it is not known.</param>
/// <param name="Stretch">
/// The number of steps of a single process for each step of the run: about the world size for a length in epochs of common data, and
/// otherwise 1.
/// </param>
/// <param name="Accumulation">The number of batches in a step.</param>
internal readonly record struct PlanLength(double Steps, double Epochs, double Stretch, int Accumulation);

/// <summary>The speed at which a learning-rate scheduler follows the run.</summary>
/// <remarks>
/// A program may have sized its scheduler in steps, batches or epochs, and for a single process or for one of many.
/// <see cref="Of"/> infers which: it computes the length of the run in each of these units, and takes the one that is
/// closest to the schedule's own length.
/// </remarks>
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
    public static SchedulePace? Of(SchedulerInterval? interval, double declared, in PlanLength run)
    {
        if (interval is { } stated)
        {
            SchedulePace[] candidates = CandidatesFor(stated, run);
            return BestFit(candidates, declared, run) ?? candidates[0];
        }

        SchedulePace[] all =
        [
            .. CandidatesFor(SchedulerInterval.Step, run),
            .. CandidatesFor(SchedulerInterval.Batch, run),
            .. CandidatesFor(SchedulerInterval.Epoch, run),
        ];
        return BestFit(all, declared, run);
    }

    /// <summary>
    /// Returns the possible paces for an interval: first that of a schedule that was created for a single process, and
    /// then that of one for a rank of DistributedDataParallel.
    /// </summary>
    private static SchedulePace[] CandidatesFor(SchedulerInterval interval, in PlanLength run) => interval switch
    {
        SchedulerInterval.Step => [PerStep(run.Stretch), PerStep(1)],
        SchedulerInterval.Batch => [PerStep(run.Stretch * run.Accumulation), PerStep(run.Accumulation)],
        SchedulerInterval.Epoch => [new SchedulePace(IsByEpoch: true, Rate: 1)],
        _ => [default],
    };

    private static SchedulePace PerStep(double rate) => new(IsByEpoch: false, rate);

    /// <summary>Returns the pace at which the schedule ends closest to the end of the run; null if none is close.</summary>
    private static SchedulePace? BestFit(SchedulePace[] candidates, double declared, in PlanLength run)
    {
        SchedulePace? best = null;
        double leastError = Tolerance;
        foreach (SchedulePace pace in candidates)
        {
            double length = pace.Rate * (pace.IsByEpoch ? run.Epochs : run.Steps);
            double error = Math.Abs(declared / length - 1);
            if (length > 0 && error < leastError)
            {
                best = pace;
                leastError = error;
            }
        }

        return best;
    }
}
