namespace Dpwa.TorchSharp.Loading;

/// <summary>Detects a loop that accumulates gradients over more batches than its options declare.</summary>
/// <remarks>A loop may also skip a batch now and then, so only the same excess in several steps in a row is an error.</remarks>
/// <param name="declared">The <see cref="DpwaTrainingOptions.Accumulation"/>.</param>
internal sealed class AccumulationCheck(int declared)
{
    private const int SteadySteps = 8;

    private int _lastBatches;
    private int _stepsInRow;

    /// <summary>Records the number of batches in a step.</summary>
    /// <exception cref="InvalidOperationException">The steps steadily have too many batches.</exception>
    public void CountStep(int batches)
    {
        if (batches != _lastBatches)
            _stepsInRow = 0;
        _lastBatches = batches;
        if (batches <= declared)
            return;

        _stepsInRow++;
        if (_stepsInRow == SteadySteps)
        {
            throw new InvalidOperationException(
                $"Each step uses {batches} batches, but Accumulation is {declared}, so epochs and schedules would have the wrong "
                    + $"length. Set Accumulation = {batches} in the options.");
        }
    }
}
