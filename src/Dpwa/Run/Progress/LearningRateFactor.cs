namespace Dpwa.Run.Progress;

/// <summary>Computes the factor of Adam's learning rate, which rises from 1 to √N for N workers that train.</summary>
/// <remarks>
/// Adam divides its update by the size of the gradient. Once that is mostly noise, which an all-reduce would lower by √N, the model
/// moves √N times more slowly without one. Early gradients are mostly signal, so the factor would only make the steps too large.
/// The ramp depends on the position in the run alone, so a worker that resumes or joins late needs no state to continue it.
/// </remarks>
internal sealed class LearningRateFactor
{
    /// <summary>The progress of the run at which the factor starts to rise, and at which it reaches √N.</summary>
    private const double Start = 0.1, End = 0.3;

    /// <summary>A run without a plan has the ramp of a run with this many steps.</summary>
    private const double AssumedSteps = 10_000;

    /// <summary>The largest N for which the rule was measured; see docs/results.md.</summary>
    private const int MaxWorkers = 8;

    /// <summary>The time constant of N in steps, so that the learning rate does not jump when workers come and go.</summary>
    private const double SmoothingSteps = 20;

    private double? _workers;

    /// <summary>The factor for the next step. May be read on any thread.</summary>
    public double Factor { get; private set; } = 1;

    /// <summary>Returns the factor at a progress from 0 to 1.</summary>
    public static double FactorAt(double progress, double workers) =>
        double.Lerp(1, Math.Sqrt(Math.Min(workers, MaxWorkers)), Math.Clamp((progress - Start) / (End - Start), 0, 1));

    /// <summary>Records a step.</summary>
    /// <param name="progress">The progress of the run, from 0 to 1; null without a plan.</param>
    /// <param name="clock">The mean number of steps that the workers have taken.</param>
    /// <param name="workers">The number of workers that train now, including this one.</param>
    public void Stepped(double? progress, double clock, int workers)
    {
        _workers = _workers is { } before ? before + (workers - before) / SmoothingSteps : workers;
        Factor = FactorAt(progress ?? clock / AssumedSteps, _workers.Value);
    }
}
