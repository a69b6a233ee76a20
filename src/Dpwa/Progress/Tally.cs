namespace Dpwa.Progress;

/// <summary>Sums over the steps of one worker or of all, from which a log shows the whole run.</summary>
/// <param name="Samples">The samples of the steps.</param>
/// <param name="Tokens">The tokens that the program has counted in them.</param>
/// <param name="LossSteps">The number of steps that had a finite loss.</param>
/// <param name="LossSum">The sum of these losses.</param>
/// <param name="Skipped">The samples that the cursors have passed although no step has trained on them.</param>
internal readonly record struct Tally(long Samples, long Tokens, long LossSteps, double LossSum, long Skipped = 0)
{
    /// <summary>The limit of the counts, below which the sum over all workers is exact in a double.</summary>
    public const long MaxCount = 1L << 48;

    public const double MaxLossSum = MaxLoss * MaxCount;

    /// <summary>A larger loss would leave the sum too coarse for the losses after it.</summary>
    private const double MaxLoss = 1e12;

    public static Tally operator +(in Tally one, in Tally other) => new(
        one.Samples + other.Samples, one.Tokens + other.Tokens, one.LossSteps + other.LossSteps, one.LossSum + other.LossSum,
        Math.Max(0, one.Skipped + other.Skipped));

    /// <summary>Returns the tally of one step's loss, which is empty if the loss is not finite.</summary>
    public static Tally OfLoss(double loss) =>
        double.IsFinite(loss) ? new(Samples: 0, Tokens: 0, LossSteps: 1, LossSum: Math.Clamp(loss, -MaxLoss, MaxLoss)) : default;

    /// <summary>Returns true if this tally of a worker includes more of its steps than another; otherwise, false.</summary>
    public bool IsLaterThan(in Tally other) =>
        (Samples + Tokens + LossSteps, Skipped).CompareTo((other.Samples + other.Tokens + other.LossSteps, other.Skipped)) > 0;
}
