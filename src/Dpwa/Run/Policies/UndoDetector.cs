using System.Numerics.Tensors;

namespace Dpwa.Run.Policies;

/// <summary>
/// Detects a training loop that undoes the averaging, such as an optimizer that overwrites the model with its own copy of the weights. Each
/// step then cancels the last correction.
/// </summary>
/// <remarks>
/// Non-IID data can cause a cancellation too. But they do not let corrections of all weights grow far beyond the first steps, and they do
/// not make a weight's step jump by just the amount of a correction that the weight gets only now and then.
/// </remarks>
internal sealed class UndoDetector
{
    private const int FirstSteps = 10, MinRepeats = 20, MinJumps = 5;

    /// <summary>
    /// Squared thresholds: the fraction of a correction that survives the next step, and its size relative to the first steps.
    /// </summary>
    private const double MaxSurviving = 0.1 * 0.1, MinGrowth = 3 * 3;

    /// <summary>The largest distance of the regression's slope from −1 in a cancellation, and its largest standard error.</summary>
    private const double Tolerance = 0.25, MaxError = 0.1;

    private double _firstSteps;
    private int _steps, _repeats, _jumps;

    /// <summary>The last step of each weight; NaN if that has followed a correction.</summary>
    private float[]? _undisturbed;

    /// <summary>The sums of a regression of the jumps on the corrections, since its last verdict.</summary>
    private (int Count, double Corrections, double Products, double Jumps) _sums;

    /// <summary>Whether the steps have undone the averaging. It stays true.</summary>
    public bool IsUndone => _repeats >= MinRepeats || _jumps >= MinJumps;

    /// <summary>Records samples of a step and of the correction before it.</summary>
    public void Stepped(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        if (IsUndone)
            return;
        WatchJumps(step, correction);
        double corrected = TensorPrimitives.SumOfSquares(correction);
        double surviving = TensorPrimitives.SumOfSquares(step) + 2 * TensorPrimitives.Dot(step, correction) + corrected;
        if (_steps < FirstSteps)
        {
            _steps++;
            _firstSteps = Math.Max(_firstSteps, surviving);
        }
        else if (corrected > MinGrowth * _firstSteps)
            _repeats = surviving < MaxSurviving * corrected ? _repeats + 1 : 0;
    }

    private void WatchJumps(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        _undisturbed ??= [.. step];
        (int count, double corrections, double products, double jumps) = _sums;
        for (int i = 0; i < step.Length; i++)
        {
            double c = correction[i], jump = step[i] - _undisturbed[i];
            if (c != 0 && !double.IsNaN(jump))
                (count, corrections, products, jumps) = (count + 1, corrections + c * c, products + c * jump, jumps + jump * jump);
            _undisturbed[i] = c == 0 ? step[i] : float.NaN;
        }

        // Old sums would hide that the corrections have grown.
        bool isCertain = count >= 32 && jumps - products * products / corrections < MaxError * MaxError * count * corrections;
        _sums = isCertain || count > step.Length ? default : (count, corrections, products, jumps);
        if (isCertain)
            _jumps = Math.Abs(products / corrections + 1) < Tolerance ? _jumps + 1 : 0;
    }
}
