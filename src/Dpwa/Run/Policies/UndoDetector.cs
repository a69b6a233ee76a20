using System.Numerics.Tensors;

namespace Dpwa.Run.Policies;

/// <summary>
/// Detects a training loop that undoes the averaging, such as an optimizer that overwrites the model with its own copy of
/// the weights. Each step then cancels the last correction, and the corrections grow far larger than the first steps.
/// Non-IID data can cause the cancellation, but not the growth.
/// </summary>
internal sealed class UndoDetector
{
    private const int FirstSteps = 10, MinRepeats = 20;

    /// <summary>
    /// Squared thresholds: the fraction of a correction that survives the next step, and its size relative to the first
    /// steps.
    /// </summary>
    private const double MaxSurviving = 0.1 * 0.1, MinGrowth = 3 * 3;

    private double _firstSteps;
    private int _steps, _repeats;

    /// <summary>Whether the steps have undone the averaging. It stays true.</summary>
    public bool IsUndone => _repeats >= MinRepeats;

    /// <summary>Records samples of a step and of the correction before it.</summary>
    public void Stepped(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        double corrected = TensorPrimitives.SumOfSquares(correction);
        double surviving = TensorPrimitives.SumOfSquares(step) + 2 * TensorPrimitives.Dot(step, correction) + corrected;
        if (_steps < FirstSteps)
        {
            _steps++;
            _firstSteps = Math.Max(_firstSteps, surviving);
        }
        else if (corrected > MinGrowth * _firstSteps && !IsUndone)
            _repeats = surviving < MaxSurviving * corrected ? _repeats + 1 : 0;
    }
}
