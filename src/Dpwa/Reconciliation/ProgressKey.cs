using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>The one order of the models of a run: a complete model is ahead, then one that contains more, then a larger mean.</summary>
/// <param name="IsComplete">Whether the model needs no more training.</param>
/// <param name="Amount">The steps of all workers that it contains. Final models are measured by <see cref="Ledger.Progress"/>.</param>
/// <param name="MergedWorkers">The number of workers whose last models were averaged into it; 0 for a model that is in training.</param>
internal readonly record struct ProgressKey(bool IsComplete, double Amount, int MergedWorkers = 0) : IComparable<ProgressKey>
{
    /// <summary>Returns the progress of a model that is in training.</summary>
    public static ProgressKey Of(Ledger ledger) => new(ledger.IsComplete, ledger.ContainedSteps);

    /// <summary>Returns the progress of a model whose ledger is not at hand.</summary>
    public static ProgressKey Of(in ModelInfo model) => OfSteps(model.ContainedSteps);

    /// <summary>Returns the progress of a model of which only the number of steps is known.</summary>
    public static ProgressKey OfSteps(double steps) => new(IsComplete: false, steps);

    /// <summary>Returns the progress that a model would have if it became the final one.</summary>
    public static ProgressKey AsFinal(Ledger ledger) => new(ledger.IsFull, ledger.Progress);

    public int CompareTo(ProgressKey other) =>
        (IsComplete, Amount, MergedWorkers).CompareTo((other.IsComplete, other.Amount, other.MergedWorkers));

    /// <summary>Returns true if this model is ahead of another; otherwise, false.</summary>
    public bool IsAheadOf(ProgressKey other) => CompareTo(other) > 0;

    /// <summary>Returns true if this model is ahead of another, even if that contained a margin more; otherwise, false.</summary>
    public bool IsAheadBy(ProgressKey other, double margin) => IsAheadOf(other with { Amount = other.Amount + margin });

    /// <summary>Returns how much more this model contains than another. The result is negative if it contains less.</summary>
    public double LeadOver(ProgressKey other) => Amount - other.Amount;
}
