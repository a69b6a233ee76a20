using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>Specifies how far a program's optimizer is adapted to the workers. The values are part of the C interface.</summary>
internal enum ScalingMode
{
    Full,

    /// <summary>The program has several optimizers or a reward. Such training is less stable, so it gets less, and keeps its β1.</summary>
    Limited,

    /// <summary>The formula does not apply. Each worker has its own data, so a higher rate would drive the models apart.</summary>
    Manual,
}

/// <summary>The formulas that adapt a recipe for one process to several workers; see docs/concepts/recipes.md.</summary>
/// <param name="Kind">The optimizer.</param>
/// <param name="Mode">How far it is adapted.</param>
/// <param name="IsSparse">true for sparse gossip; false for a method that averages.</param>
/// <param name="Workers">N, the number of workers that train.</param>
/// <param name="Split">d, the number of steps of any workers that make one step of the recipe.</param>
internal readonly record struct ScalingRule(OptimizerKind Kind, ScalingMode Mode, bool IsSparse, int Workers, double Split)
{
    /// <summary>The part of the run over which a factor rises from 1.</summary>
    public const double Ramp = 0.2;

    // Larger factors ruin recipes whose rate is tuned for one process.
    private const double MaxSparseFactor = 2;
    private const double MaxAveragingFactor = 4;
    private const double MaxLimitedFactor = 2;

    /// <summary>Nothing has been measured beyond this factor, or this number of recipe steps in a step of SGD.</summary>
    private const double MaxMeasured = 8;

    /// <summary>The slope can raise the factor to this many times N, because a step of gossip is worth less than a step in a row.</summary>
    private const double MaxFactorPerWorker = 1.25;

    /// <summary>A worker with most of the data would otherwise get a rate that its recipe does not tolerate.</summary>
    private const double MaxSiteWeight = 2;

    /// <summary>Sparse gossip adds up the weight decay of this many times √N workers, as benchmarks/recipes/decay.py measures.</summary>
    private const double SparseGain = 0.85;

    /// <summary>Whether the adapter measures the <see cref="Slope"/>.</summary>
    public bool HasSlope { get; init; }

    /// <summary>Whether a <see cref="SlopeBoost"/> raises the factor.</summary>
    /// <remarks>
    /// With a divided accumulation, no steps are missing, and a boost has done harm. With SGD, it has lost as much at a tuned rate as it
    /// has gained at a cautious one.
    /// </remarks>
    public bool FollowsSlope => HasSlope && IsSparse && Workers > 1 && Split == 1 && Kind != OptimizerKind.Sgd;

    /// <summary>N/d, the steps of the recipe that pass while each worker takes one.</summary>
    public double RecipeSteps => Workers / Split;

    /// <summary>N/√d, because with 1/d of the batch, a step of Adam makes 1/√d of the progress (arXiv 2205.10287).</summary>
    private double AveragingFactor => Workers / Math.Sqrt(Split);

    /// <summary>Returns the factor of the learning rate at a progress from 0 to 1. A target below 1 applies at once.</summary>
    public static double Ramped(double target, double progress) => Math.Min(target, double.Lerp(1, target, Math.Min(1, progress / Ramp)));

    /// <summary>Returns the default factor of the learning rate after the ramp, without a boost.</summary>
    public double Factor()
    {
        if (Mode == ScalingMode.Manual)
            return 1;
        double factor = Kind == OptimizerKind.Sgd ? FactorOfSgd() : FactorOfAdaptive();
        if (Mode != ScalingMode.Limited)
            return factor;
        double limit = Kind == OptimizerKind.Adam ? Math.Min(Math.Sqrt(Workers), MaxLimitedFactor) : 1;
        return Math.Min(factor, limit);
    }

    /// <summary>Returns the limit of the factor with a boost.</summary>
    public double MaxFactor() => FollowsSlope ? Math.Min(MaxFactorPerWorker * Workers, MaxMeasured) : Factor();

    /// <summary>Returns the factor or its range for the user, such as <c>2</c> or <c>2 to 5</c>.</summary>
    public string Describe() => FollowsSlope ? Invariant($"{Factor():0.##} to {MaxFactor():0.##}") : Invariant($"{Factor():0.##}");

    /// <summary>Returns the multiplier of the learning rate with which a worker's own data count by their size.</summary>
    /// <remarks>
    /// Gossip gives each step the same weight, and a worker repeats a small data set until the others are done. The speeds are left out,
    /// because correcting for them has cost accuracy with IID data.
    /// </remarks>
    /// <param name="size">The size of the worker's data set divided by the mean size.</param>
    public double SiteWeight(double size) => Math.Min(Kind == OptimizerKind.Sgd ? size : Math.Sqrt(size), MaxSiteWeight);

    /// <summary>Returns the factor that makes up for the missing steps if the rate is far below the best; null if none is needed.</summary>
    public double? FactorForCautiousRate()
    {
        if (FollowsSlope || Mode == ScalingMode.Manual)
            return null;
        if (IsSparse || Kind == OptimizerKind.Sgd)
            return Math.Min(RecipeSteps, MaxMeasured);
        return Math.Min(AveragingFactor, MaxMeasured);
    }

    /// <summary>Returns the multiplier of a decoupled weight decay with which the weights shrink as in one process.</summary>
    /// <remarks>
    /// While each worker takes a step, one process would apply the decay N/d times. The optimizer already multiplies it by the factor.
    /// Averaging leaves the decay of one worker, whereas sparse gossip adds up that of several.
    /// </remarks>
    /// <param name="factor">The factor of the learning rate in this step.</param>
    public double WeightDecay(double factor)
    {
        // SGD adds its decay to the gradient, so it is a part of the objective.
        if (Kind == OptimizerKind.Sgd)
            return 1;
        double addedUp = IsSparse ? Math.Max(1, SparseGain * Math.Sqrt(Workers)) : 1;
        return RecipeSteps / (factor * addedUp);
    }

    private double FactorOfAdaptive()
    {
        if (!IsSparse)
            return Math.Min(AveragingFactor, MaxAveragingFactor);

        // Sparse gossip partly adds up the workers' steps, so it needs √N times less than averaging. A divided batch is √d times as noisy,
        // and tolerates that much less of an increase.
        double limit = Math.Max(1, MaxSparseFactor / Math.Sqrt(Split));
        return Math.Min(Math.Sqrt(RecipeSteps), limit);
    }

    /// <summary>Linear scaling by N/d reproduces one process (arXiv 1706.02677), but a tuned rate tolerates only its square root.</summary>
    private double FactorOfSgd()
    {
        if (RecipeSteps < 1)
            return RecipeSteps;
        return Math.Min(Math.Sqrt(RecipeSteps), IsSparse ? MaxSparseFactor : Math.Sqrt(MaxMeasured));
    }
}
