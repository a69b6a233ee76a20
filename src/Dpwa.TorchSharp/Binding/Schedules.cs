using Dpwa.Monitoring;
using Dpwa.Progress;
using static TorchSharp.torch.optim;
using static TorchSharp.torch.optim.lr_scheduler;

namespace Dpwa.TorchSharp.Binding;

/// <summary>The learning rates of a training. They follow a function of the progress, a scheduler, or the program.</summary>
internal sealed class Schedules(DpwaTorchAdapter adapter, Optimizer[] optimizers, Func<double, double>? function, PlanLength length)
{
    private readonly List<LRScheduler> _schedulers = [];
    private CopiedRates? _copied;

    /// <exception cref="ArgumentException">There is a function, or the interval is unclear.</exception>
    public void Add(LRScheduler scheduler, SchedulerInterval? interval)
    {
        if (function is not null)
            throw new ArgumentException("A Schedule would overwrite the learning rates of the scheduler. Pass only one of the two.");
        adapter.Follow(scheduler, interval);
        _schedulers.Add(scheduler);
        if (scheduler is not impl.ReduceLROnPlateau && adapter.Schedulers[^1].Fit(length, hasEpochs: true) is { } problem)
            throw new ArgumentException(problem);
    }

    /// <param name="isRestored">true if the program has resumed from a checkpoint of its own.</param>
    public void Begin(bool isRestored)
    {
        if (isRestored)
            adapter.Schedulers.ForEach(scheduler => scheduler.Resume(optimizers));
        Optimizer[] own = [.. optimizers.Where(one => function is null && !adapter.Schedulers.Exists(scheduler => scheduler.Drives(one)))];
        _copied = new(own, _schedulers, adapter.Worker);
        _copied.Publish();
        if (function is null)
            return;
        double[] factors = [.. Enumerable.Range(0, ScheduleEnd.Samples).Select(i => function((double)i / ScheduleEnd.Samples))];
        if (ScheduleEnd.IfEarly(declared: 0, factors) is { } end)
            adapter.Worker.Log.ScheduleEndsEarly(100 * end);
    }

    /// <summary>Sets the rates for the step that the adapter has begun.</summary>
    public void BeginStep()
    {
        _copied!.TakeCopy();
        _copied.Publish();
        double progress = adapter.Connection.Progress!.Value;
        if (function?.Invoke(progress) is not { } factor)
            return;
        if (!double.IsFinite(factor) || factor < 0)
            throw new InvalidOperationException($"The Schedule returned {factor} at {progress:P1}, but must be finite and at least 0.");
        foreach (ILearningRateController group in optimizers.SelectMany(optimizer => optimizer.ParamGroups))
            group.LearningRate = group.InitialLearningRate * factor;
    }
}
