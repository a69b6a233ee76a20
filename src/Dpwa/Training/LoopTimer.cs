using Dpwa.Membership;
using Dpwa.Policies;

namespace Dpwa.Training;

/// <summary>Divides the time of the training loop into the program's steps, its pauses and Dpwa's calls.</summary>
/// <remarks>
/// The summary estimates from these how long the program would have taken alone. Workers share the steps, but not the pauses: each of
/// them may compile the model, or evaluate it as often as one process would.
/// </remarks>
internal sealed class LoopTimer(TimeSpan began)
{
    /// <summary>A step that takes this many times as long as usual includes a pause.</summary>
    public const int PauseFactor = 4;

    /// <summary>A shorter delay is more likely due to the scheduler or the garbage collector.</summary>
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(250);

    /// <summary>Long steps that follow each other more closely are part of the work, as when a loader delivers in bursts.</summary>
    private const int MinStepsBetweenPauses = 20;

    private TimeSpan _stepBegan = began;
    private TimeSpan _exchanges;
    private TimeSpan _usualStep;
    private long _lastLongStep = -MinStepsBetweenPauses;

    /// <summary>The start of the first step.</summary>
    public TimeSpan Began { get; } = began;

    /// <summary>The number of steps that have ended.</summary>
    public long Steps { get; private set; }

    /// <summary>Adds time that the current step has spent inside Dpwa.</summary>
    public void AddExchange(TimeSpan time) => _exchanges += time;

    /// <summary>Ends a step, and returns the time since the end of the previous one.</summary>
    public TimeSpent EndStep(TimeSpan now)
    {
        TimeSpan total = now - _stepBegan;
        TimeSpan exchanges = _exchanges < total ? _exchanges : total;
        Steps++;
        _stepBegan = now;
        _exchanges = TimeSpan.Zero;

        // The first step often compiles kernels and fills caches, and there is no usual step to compare it with.
        if (Steps == 1)
            return new TimeSpent(total, exchanges, Pauses: total - exchanges, Steps: 0);
        return new TimeSpent(total, exchanges, PauseIn(total - exchanges), Steps: 1);
    }

    private TimeSpan PauseIn(TimeSpan step)
    {
        bool isUnusual = _usualStep > TimeSpan.Zero && step > PauseFactor * _usualStep;
        bool isLong = isUnusual && step > MinPause;
        bool isRare = Steps - _lastLongStep >= MinStepsBetweenPauses;
        TimeSpan pause = isLong && isRare ? step - _usualStep : TimeSpan.Zero;
        if (isLong)
            _lastLongStep = Steps;
        _usualStep = StepTimer.Smooth(_usualStep, step);
        return pause;
    }
}
