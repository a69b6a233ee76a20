using Dpwa.Run.Progress;
using static TorchSharp.torch.optim;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Binding;

/// <summary>The learning rate schedulers that an adapter steps.</summary>
/// <remarks>
/// Most schedulers compute the next rate from the optimizer's current one, and a checkpoint restores that rate but not the
/// scheduler's position. The rate from before the load, which matches that position, is therefore put back before the
/// scheduler catches up. Otherwise, the decay would be applied twice.
/// </remarks>
internal sealed class FollowedSchedulers
{
    private readonly List<FollowedScheduler> _schedules = [];

    /// <summary>The learning rates of the optimizers that were loaded since the last step.</summary>
    private readonly Dictionary<Optimizer, (double[] Before, double[] Loaded)> _loads = [];

    public static double[] RatesOf(Optimizer optimizer) => [.. optimizer.ParamGroups.Select(group => group.LearningRate)];

    /// <summary>Adds a scheduler, unless it depends on a metric, which only the program has.</summary>
    /// <param name="scheduler">The scheduler.</param>
    /// <param name="interval">The interval that the program has stated, or null.</param>
    /// <param name="run">The length of the run, or null to take it from the plan at the first step.</param>
    /// <exception cref="ArgumentException">The pace is unclear.</exception>
    public void Add(LRScheduler scheduler, SchedulerInterval? interval, RunLength? run = null)
    {
        if (scheduler is impl.ReduceLROnPlateau)
            return;
        var followed = new FollowedScheduler(scheduler, interval);
        if (run is { } length)
            followed.Fit(length, hasEpochs: true);
        if (followed.Problem is { } problem)
            throw new ArgumentException(problem, nameof(scheduler));

        // Some constructors, such as LinearLR's, change the rate. Putting back the earlier rate would lose that change.
        if (_loads.Any(load => followed.Drives(load.Key) && !RatesOf(load.Key).SequenceEqual(load.Value.Loaded)))
        {
            throw new InvalidOperationException(
                "The schedule cannot be resumed, because the learning rate was changed after the checkpoint was loaded. Set the "
                    + "learning rate and create the scheduler before you call TorchCheckpoint.Load.");
        }

        _schedules.Add(followed);
    }

    /// <summary>Records that a checkpoint has replaced the learning rates <paramref name="before"/>.</summary>
    public void Loaded(Optimizer optimizer, double[] before) =>
        _loads[optimizer] = (_loads.TryGetValue(optimizer, out (double[] Before, double[]) earlier) ? earlier.Before : before,
            RatesOf(optimizer));

    /// <summary>Steps each scheduler up to the position of a connection's run.</summary>
    /// <exception cref="InvalidOperationException">The pace of a scheduler is unclear.</exception>
    public void Follow(DpwaConnection connection)
    {
        if (_loads.Count > 0)
            RestoreRates();

        foreach (FollowedScheduler schedule in _schedules)
        {
            if (!schedule.IsFitted && connection.Worker.Loop is var loop)
                schedule.Fit(new(loop.PlannedSteps, loop.PlannedEpochs, Stretch: 1, Accumulation: 1), hasEpochs: loop.PlannedEpochs > 0);
            schedule.Follow(connection);
        }
    }

    private void RestoreRates()
    {
        foreach ((Optimizer optimizer, (double[] before, _)) in _loads)
        {
            if (!_schedules.Exists(schedule => schedule.Drives(optimizer)))
                continue;
            foreach ((ILearningRateController group, double rate) in optimizer.ParamGroups.Zip(before))
                group.LearningRate = rate;
        }

        _loads.Clear();
    }
}
