using System.Numerics.Tensors;

namespace Dpwa.Policies;

/// <summary>
/// Detects a training loop that undoes the averaging, such as an optimizer that overwrites the model with its own copy of the weights. Each
/// step then cancels the last correction.
/// </summary>
/// <remarks>
/// A <i>correction</i> is the change that averaging makes to the weights. With non-IID data, a healthy step can cancel it too,
/// so the detector looks for two signs that such data do not cause: see <see cref="WatchGrowth"/> and <see cref="WatchJumps"/>.
/// </remarks>
internal sealed class UndoDetector
{
    /// <summary>The number of steps at the start that show how large a normal step is.</summary>
    private const int FirstSteps = 10;

    /// <summary>The number of large corrections in a row that must be canceled.</summary>
    private const int MinRepeats = 20;

    /// <summary>The number of regressions in a row that must show a cancellation.</summary>
    private const int MinJumps = 5;

    /// <summary>The squared fraction of a correction that survives the next step, below which it counts as canceled.</summary>
    private const double MaxSurviving = 0.1 * 0.1;

    /// <summary>The squared ratio to the first steps above which a correction is large.</summary>
    private const double MinGrowth = 3 * 3;

    /// <summary>The largest distance of the regression's slope from −1 in a cancellation.</summary>
    private const double Tolerance = 0.25;

    private double _largestFirstStep;
    private int _steps;
    private int _repeats;
    private int _jumps;
    private Regression _regression;

    /// <summary>The last step of each weight; NaN if that has followed a correction.</summary>
    private float[]? _undisturbed;

    /// <summary>Whether the steps have undone the averaging. It stays true.</summary>
    public bool IsUndone => _repeats >= MinRepeats || _jumps >= MinJumps;

    /// <summary>Records samples of a step and of the correction before it.</summary>
    public void Stepped(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        if (IsUndone)
            return;
        WatchJumps(step, correction);
        WatchGrowth(step, correction);
    }

    /// <summary>Looks for corrections that have grown far beyond the first steps, and that the next step still cancels.</summary>
    private void WatchGrowth(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        double corrected = TensorPrimitives.SumOfSquares(correction);
        double surviving = TensorPrimitives.SumOfSquares(step) + 2 * TensorPrimitives.Dot(step, correction) + corrected;
        if (_steps < FirstSteps)
        {
            _steps++;
            _largestFirstStep = Math.Max(_largestFirstStep, surviving);
        }
        else if (corrected > MinGrowth * _largestFirstStep)
        {
            _repeats = surviving < MaxSurviving * corrected ? _repeats + 1 : 0;
        }
    }

    /// <summary>Looks for weights that are corrected only now and then, and whose next step changes by the opposite amount.</summary>
    private void WatchJumps(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        _undisturbed ??= [.. step];
        Regression regression = _regression;
        for (int i = 0; i < step.Length; i++)
        {
            if (correction[i] == 0)
            {
                _undisturbed[i] = step[i];
                continue;
            }

            double jump = step[i] - _undisturbed[i];
            if (!double.IsNaN(jump))
                regression.Add(correction[i], jump);
            _undisturbed[i] = float.NaN;
        }

        if (regression.IsCertain)
        {
            _jumps = Math.Abs(regression.Slope + 1) < Tolerance ? _jumps + 1 : 0;
            regression = default;
        }

        // A regression that stays uncertain starts again too, because its old sums would hide that the corrections have grown.
        _regression = regression.Count > step.Length ? default : regression;
    }

    /// <summary>A least-squares fit of <c>y = slope · x</c>.</summary>
    private struct Regression
    {
        private const int MinCount = 32;
        private const double MaxError = 0.1;

        private double _sumXX;
        private double _sumXY;
        private double _sumYY;

        public int Count { get; private set; }

        public readonly double Slope => _sumXY / _sumXX;

        /// <summary>Whether there are enough points, and the standard error of the slope is small.</summary>
        public readonly bool IsCertain => Count >= MinCount && _sumYY - _sumXY * _sumXY / _sumXX < MaxError * MaxError * Count * _sumXX;

        public void Add(double x, double y)
        {
            Count++;
            _sumXX += x * x;
            _sumXY += x * y;
            _sumYY += y * y;
        }
    }
}
