using System.Reflection;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Progress;
using static TorchSharp.torch.optim;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Binding;

/// <summary>A scheduler that Dpwa steps. It uses reflection, because TorchSharp exposes neither its settings nor its position.</summary>
/// <remarks>
/// Workers take different numbers of steps, so their learning rates would drift apart if each stepped its own scheduler.
/// Instead, the adapter calls <see cref="Follow"/> on the training thread before each step, which advances the scheduler to
/// the position of the whole run. The <i>pace</i> converts that position: it is the number of scheduler steps per epoch or
/// per step of the run.
/// </remarks>
internal sealed class FollowedScheduler(LRScheduler scheduler, SchedulerInterval? interval)
{
    private const BindingFlags PrivateField = BindingFlags.Instance | BindingFlags.NonPublic;

    /// <summary>Keeps a position that rounding has left just below a whole number from losing a step.</summary>
    private const double RoundingTolerance = 1e-6;

    /// <summary>A linear decay to at most this factor is meant as the end of the training.</summary>
    private const double MaxFinalFactor = 0.05;

    private SchedulePace? _pace;
    private long _schedulerPosition;
    private double _plannedSteps;
    private bool _hasFollowed;

    /// <summary>The fraction of the run at which the schedule has decayed; 0 if that is unknown, or it keeps a part of its rate.</summary>
    private double _declaredEnd;

    /// <summary>The scheduler's own count of calls when Dpwa last looked. If it has risen, the program has stepped it.</summary>
    private double _lastStepCount = NumberIn(scheduler, "_step_count");

    /// <summary>Finds the pace from the interval or the scheduler's length. Returns the problem if that fails, or null.</summary>
    /// <param name="run">The length of the run.</param>
    /// <param name="hasEpochs">Whether the run counts epochs, even if their number is not known.</param>
    public string? Fit(in PlanLength run, bool hasEpochs)
    {
        SchedulePace? pace = SchedulePace.Of(interval, LengthOf(scheduler), run);
        string name = scheduler.GetType().Name;
        if (pace is null)
        {
            double length = LengthOf(scheduler);
            string misfit = length > 0
                ? FormattableString.Invariant($" Its length is {length:N0}, but the run has about {run.Steps * run.Stretch:N0} steps.")
                : "";
            return $"Dpwa cannot tell how often the scheduler {name} is meant to be stepped, and workers take different numbers of steps. "
                + "Pass SchedulerInterval.Epoch if a single process would step it once per epoch, or SchedulerInterval.Step if after each "
                + $"optimizer step.{misfit}";
        }

        if (pace.Value.IsByEpoch && !hasEpochs)
            return $"The scheduler {name} is stepped once per epoch, but this run has no epochs. Use DpwaTraining.Join or Batches.";
        _pace = pace;
        _plannedSteps = run.Steps;
        double schedulerSteps = pace.Value.Rate * (pace.Value.IsByEpoch ? run.Epochs : run.Steps);
        _declaredEnd = schedulerSteps > 0 && !KeepsRate(scheduler) ? LengthOf(scheduler) / schedulerSteps : 0;
        return null;
    }

    /// <summary>Steps the scheduler up to the position of a worker's run.</summary>
    /// <exception cref="InvalidOperationException">The pace is unclear, or the program steps the scheduler too.</exception>
    public void Follow(Worker worker)
    {
        if (_pace is null)
            FitToPlan(worker.View);
        (bool isByEpoch, double rate) = _pace!.Value;

        double position = isByEpoch ? worker.View.Metrics.Epoch : StepOf(worker.View);
        double target = rate * position + RoundingTolerance;

        // All workers end an epoch together, so a program's own call at that point does no harm. A call before the run's first epoch
        // would put this worker one epoch ahead of those that resume or join late.
        long callsByProgram = (long)(NumberIn(scheduler, "_step_count") - _lastStepCount);
        bool isBeforeFirstEpoch = !_hasFollowed && target < 1;
        if (callsByProgram > 0 && (!isByEpoch || isBeforeFirstEpoch))
            throw new InvalidOperationException("Dpwa steps the scheduler by the progress of the run. Remove your calls of its step().");
        if (!_hasFollowed && ScheduleEnd.IfEarly(_declaredEnd, rates: []) is { } end)
            worker.Log.ScheduleEndsEarly(100 * end);
        _hasFollowed = true;

        // OneCycleLR throws if it is stepped beyond its length.
        if (scheduler is impl.OneCycleLR)
            target = Math.Min(target, LengthOf(scheduler));

        _schedulerPosition += callsByProgram;
        while (_schedulerPosition + 1 <= target)
        {
            scheduler.step();
            _schedulerPosition++;
        }

        _lastStepCount = NumberIn(scheduler, "_step_count");
    }

    /// <summary>Continues after the program has restored its optimizer, and perhaps also the scheduler's position.</summary>
    public void Resume(IEnumerable<Optimizer> optimizers)
    {
        _schedulerPosition = (long)PartsOf(scheduler).Append(scheduler).Max(one => NumberIn(one, "_last_epoch"));
        if (_schedulerPosition <= 0)
        {
            // Most schedulers multiply the current rate, so catching up would decay a loaded one twice.
            foreach (ILearningRateController group in optimizers.Where(Drives).SelectMany(optimizer => optimizer.ParamGroups))
                group.LearningRate = group.InitialLearningRate;
            RepeatFirstStep(scheduler);
        }

        _lastStepCount = NumberIn(scheduler, "_step_count");
    }

    public bool Drives(Optimizer optimizer) => Drives(scheduler, optimizer);

    private void FitToPlan(TrainingView run)
    {
        var length = new PlanLength(run.PlannedSteps, run.PlannedEpochs, Stretch: 1, Accumulation: 1);
        if (Fit(length, hasEpochs: run.PlannedEpochs > 0) is { } problem)
            throw new InvalidOperationException(problem);
    }

    private double StepOf(TrainingView run)
    {
        // Without a plan, there is only the clock, which already includes the step that is starting.
        if (run.Progress is not { } progress)
            return run.Clock - 1;

        // The engine counts steps at the first worker's batch size, so this worker derives its own from the progress.
        return _plannedSteps > 0 ? progress * _plannedSteps : run.Metrics.Step;
    }

    private static bool Drives(LRScheduler scheduler, Optimizer optimizer) =>
        ReferenceEquals(FieldOf(scheduler, "_optimizer"), optimizer) || PartsOf(scheduler).Any(part => Drives(part, optimizer));

    private static void RepeatFirstStep(LRScheduler scheduler)
    {
        List<LRScheduler> parts = [.. scheduler is impl.SequentialLR ? PartsOf(scheduler).Take(1) : PartsOf(scheduler)];
        foreach (LRScheduler part in parts)
            RepeatFirstStep(part);
        if (parts.Count > 0)
            return;

        scheduler.GetType().GetField("_last_epoch", PrivateField)!.SetValue(scheduler, -1);
        scheduler.step();
    }

    /// <summary>Returns the step at which a schedule's decay ends, or 0 if its settings have none.</summary>
    private static double LengthOf(LRScheduler scheduler) => scheduler switch
    {
        impl.CosineAnnealingLR => NumberIn(scheduler, "_T_max"),
        impl.OneCycleLR => NumberIn(scheduler, "_total_steps"),
        impl.PolynomialLR => NumberIn(scheduler, "_total_iters"),
        impl.LinearLR when NumberIn(scheduler, "_end_factor") < NumberIn(scheduler, "_start_factor") => NumberIn(scheduler, "_total_iters"),
        impl.SequentialLR when LengthOf(PartsOf(scheduler).Last()) is > 0 and var last =>
            last + ((int[]?)FieldOf(scheduler, "_milestones") ?? []).DefaultIfEmpty().Max(),
        impl.ChainedLR => PartsOf(scheduler).Select(LengthOf).DefaultIfEmpty().Max(),
        _ => 0,
    };

    /// <summary>Returns true if a schedule goes on at a useful rate after its decay, which may well be short then.</summary>
    private static bool KeepsRate(LRScheduler scheduler) => scheduler is impl.LinearLR
        ? NumberIn(scheduler, "_end_factor") > MaxFinalFactor
        : PartsOf(scheduler).LastOrDefault() is { } last && KeepsRate(last);

    private static IEnumerable<LRScheduler> PartsOf(LRScheduler scheduler) =>
        FieldOf(scheduler, "_schedulers") as IEnumerable<LRScheduler> ?? [];

    private static double NumberIn(LRScheduler scheduler, string field) => FieldOf(scheduler, field) switch
    {
        int number => number,
        double number => number,
        _ => 0,
    };

    private static object? FieldOf(LRScheduler scheduler, string name) =>
        scheduler.GetType().GetField(name, PrivateField)?.GetValue(scheduler);
}
