namespace Dpwa.Examples.Vision.Training;

/// <summary>
/// The mean of the latest losses, because the loss of a single batch is noisy. It determines the mixing factor if
/// <c>interpolation: loss</c> is set.
/// </summary>
/// <param name="initial">The value before the first loss.</param>
/// <param name="window">The number of losses to average. The default is 10, as in the original dpwa.</param>
public sealed class RecentMean(double initial, int window = 10)
{
    private readonly Queue<double> _values = new(window);

    /// <summary>The mean of the latest losses.</summary>
    public double Value { get; private set; } = initial;

    /// <summary>The latest loss.</summary>
    public double Last { get; private set; } = initial;

    /// <summary>Adds a loss and returns the new mean.</summary>
    /// <exception cref="ArithmeticException">The loss is not finite, so the training has diverged.</exception>
    public double Add(double value)
    {
        if (!double.IsFinite(value))
            throw new ArithmeticException($"The training diverged: the loss is {value}. Try a smaller learning rate.");
        if (_values.Count == window)
            _values.Dequeue();
        _values.Enqueue(Last = value);
        return Value = _values.Average();
    }
}
