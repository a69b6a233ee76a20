namespace Dpwa.Training;

/// <summary>Specifies how far a program's optimizer is adapted to the workers. The values are part of the C interface.</summary>
internal enum ScalingMode
{
    Full,

    /// <summary>The program has several optimizers or a reward. Such training is less stable, so it gets less, and keeps its β1.</summary>
    Limited,

    /// <summary>Only <c>lr_factor</c> applies. Each worker has its own data, so a higher rate would drive the models apart.</summary>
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

    /// <summary>Sparse gossip adds up the weight decay of this many times √N workers, as benchmarks/recipes/decay.py measures.</summary>
    private const double SparseGain = 0.85;

    /// <summary>N/d, the steps of the recipe that pass while each worker takes one.</summary>
    public double RecipeSteps => Workers / Split;

    /// <summary>N/√d, because with 1/d of the batch, a step of Adam makes 1/√d of the progress (arXiv 2205.10287).</summary>
    private double AveragingFactor => Workers / Math.Sqrt(Split);

    /// <summary>Returns the factor of the learning rate at a progress from 0 to 1. A target below 1 applies at once.</summary>
    public static double Ramped(double target, double progress) => Math.Min(target, double.Lerp(1, target, Math.Min(1, progress / Ramp)));

    /// <summary>Returns the default factor of the learning rate after the ramp.</summary>
    public double Factor()
    {
        double factor = Kind == OptimizerKind.Sgd ? FactorOfSgd() : FactorOfAdaptive();
        if (Mode != ScalingMode.Limited)
            return factor;
        double limit = Kind == OptimizerKind.Adam ? Math.Min(Math.Sqrt(Workers), MaxLimitedFactor) : 1;
        return Math.Min(factor, limit);
    }

    /// <summary>Returns the factor that makes up for the missing steps if the rate is far below the best one.</summary>
    public double FactorForCautiousRate()
    {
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
