using System.Reflection;
using System.Runtime.InteropServices;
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
    private readonly List<(LRScheduler Scheduler, long Steps)> _schedules = [];

    /// <summary>The learning rates of the optimizers that were loaded since the last step.</summary>
    private readonly Dictionary<Optimizer, (double[] Before, double[] Loaded)> _loads = [];

    public static double[] RatesOf(Optimizer optimizer) => [.. optimizer.ParamGroups.Select(group => group.LearningRate)];

    public void Add(LRScheduler scheduler)
    {
        // Some constructors, such as LinearLR's, change the rate. Putting back the earlier rate would lose that change.
        if (_loads.Any(load => Drives(scheduler, load.Key) && !RatesOf(load.Key).SequenceEqual(load.Value.Loaded)))
        {
            throw new InvalidOperationException(
                "The schedule cannot be resumed, because the learning rate was changed after the checkpoint was loaded. Set the "
                    + "learning rate and create the scheduler before you call TorchCheckpoint.Load.");
        }

        _schedules.Add((scheduler, 0));
    }

    /// <summary>Records that a checkpoint has replaced the learning rates <paramref name="before"/>.</summary>
    public void Loaded(Optimizer optimizer, double[] before) =>
        _loads[optimizer] = (_loads.TryGetValue(optimizer, out (double[] Before, double[]) earlier) ? earlier.Before : before,
            RatesOf(optimizer));

    /// <summary>Steps each scheduler until it has taken <paramref name="steps"/> steps, rounded down.</summary>
    public void AdvanceTo(double steps)
    {
        if (_loads.Count > 0)
            RestoreRates();
        foreach (ref (LRScheduler Scheduler, long Steps) schedule in CollectionsMarshal.AsSpan(_schedules))
        {
            for (; schedule.Steps + 1 <= steps; schedule.Steps++)
                schedule.Scheduler.step();
        }
    }

    /// <summary>Uses reflection, because TorchSharp exposes neither a scheduler's optimizer nor the parts of a chain.</summary>
    private static bool Drives(LRScheduler scheduler, Optimizer optimizer)
    {
        const BindingFlags hidden = BindingFlags.Instance | BindingFlags.NonPublic;
        return ReferenceEquals(typeof(LRScheduler).GetField("_optimizer", hidden)?.GetValue(scheduler), optimizer)
            || (scheduler.GetType().GetField("_schedulers", hidden)?.GetValue(scheduler) is IEnumerable<LRScheduler> parts
                && parts.Any(part => Drives(part, optimizer)));
    }

    private void RestoreRates()
    {
        foreach ((Optimizer optimizer, (double[] before, _)) in _loads)
        {
            if (!_schedules.Exists(schedule => Drives(schedule.Scheduler, optimizer)))
                continue;
            foreach ((ILearningRateController group, double rate) in optimizer.ParamGroups.Zip(before))
                group.LearningRate = rate;
        }

        _loads.Clear();
    }
}
