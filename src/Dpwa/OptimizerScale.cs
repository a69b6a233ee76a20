namespace Dpwa;

/// <summary>Specifies how the step of an optimizer depends on its gradient.</summary>
public enum OptimizerKind
{
    /// <summary>The optimizer finds its own step size, like L-BFGS or Prodigy, or must not be changed.</summary>
    None,

    /// <summary>The step is proportional to the gradient, with or without momentum.</summary>
    Sgd,

    /// <summary>Adam or AdamW.</summary>
    Adam,

    /// <summary>Another optimizer that normalizes the gradient, such as RMSprop, Lion or Muon.</summary>
    Adaptive,
}

/// <summary>The changes to an optimizer's settings with which N workers follow a recipe that was written for one process.</summary>
/// <remarks>Apply them only for the duration of a step, so that schedulers, logs and checkpoints see your own values.</remarks>
public readonly record struct OptimizerScale
{
    // Below these values, Adam's estimates of the moments get too noisy.
    private const double MinBeta1 = 0.5;
    private const double MinBeta2 = 0.95;

    internal static OptimizerScale None { get; } = new() { LearningRate = 1, WeightDecay = 1, Beta2Power = 1, Boost = 1 };

    /// <summary>The factor of the learning rate.</summary>
    public double LearningRate { get; internal init; }

    /// <summary>The factor of a decoupled weight decay (arXiv 1711.05101), which the optimizer also multiplies by its rate.</summary>
    public double WeightDecay { get; internal init; }

    /// <summary>The number of workers that train.</summary>
    internal double Workers { get; init; }

    /// <summary>How far β1 has moved to its lower value, from 0 to 1.</summary>
    internal double Beta1Phase { get; init; }

    internal double Beta2Power { get; init; }

    /// <summary>The part of the <see cref="LearningRate"/> that is due to the slope; at least 1.</summary>
    internal double Boost { get; init; }

    /// <summary>Whether the engine uses the slope of the next step. Otherwise, an adapter need not measure it.</summary>
    internal bool NeedsSlope { get; init; }

    /// <summary>Returns Adam's β1. It falls to β1^N with sparse gossip, whose residual already delays updates like momentum.</summary>
    /// <param name="beta1">The recipe's value.</param>
    public double Beta1(double beta1) => double.Lerp(beta1, Lowered(beta1, Workers, MinBeta1), Beta1Phase);

    /// <summary>Returns Adam's β2, which is β2^k if a step of every worker stands for k steps of the recipe.</summary>
    /// <param name="beta2">The recipe's value.</param>
    public double Beta2(double beta2) => Lowered(beta2, Beta2Power, MinBeta2);

    /// <summary>Returns the scale for a step in which the program's schedule has risen. The engine learns that only afterwards.</summary>
    internal OptimizerScale WithoutBoost() =>
        this with { LearningRate = LearningRate / Boost, WeightDecay = WeightDecay * Boost, Boost = 1 };

    private static double Lowered(double beta, double power, double least) => Math.Min(beta, Math.Max(least, Math.Pow(beta, power)));
}
