using System.Globalization;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A training for a fixed time, mostly of the transformer: one line of transformer.csv.</summary>
internal sealed record Recipe
{
    public const string Columns =
        "text,weights,optimizer,schedule,method,workers,link,slowdown,batch,steps,learning rate,gain,momentum,interval,seed";

    public const string LocalSgd = "local SGD", DiLoCo = "Streaming DiLoCo", SparseLoCo = "SparseLoCo", ExactAveraging = "exact averaging";

    /// <summary>The end of a method's name if <see cref="Waits"/> is true.</summary>
    public const string Waiting = " (waiting)";

    public const int UsualWidth = 64;

    /// <summary>One of the <see cref="Texts"/>, or the name of a <see cref="Problem"/> for a <see cref="Classifier"/>.</summary>
    public string Text { get; init; } = Texts.Whole;

    /// <summary>Whether each worker has only the samples of its own classes.</summary>
    public bool ByLabel { get; init; }

    /// <summary>The embedding size of the transformer.</summary>
    public int Width { get; init; } = UsualWidth;

    public Mishap Mishap { get; init; }

    public WeightsKind Weights { get; init; }

    public OptimizerKind Optimizer { get; init; }

    public double Beta1 { get; init; } = 0.9;

    /// <summary>Whether the learning rate stays at its peak after the warm-up.</summary>
    public bool HasConstantRate { get; init; }

    public string Method { get; init; } = Trial.Gossip;

    public int Workers { get; init; } = 1;

    /// <summary>The sizes of the workers, and the rule for them; null if all have one rank.</summary>
    public Islands? Islands { get; init; }

    /// <summary>The number of steps in which the trained weights cross a worker's link, unquantized. 0 means an unlimited link.</summary>
    public int Link { get; init; }

    /// <summary>How many times as long the steps of the first worker take.</summary>
    public int Slowdown { get; init; } = 1;

    /// <summary>Whether a rival waits for the straggler's steps. Otherwise, its rounds end by the clock.</summary>
    public bool Waits { get; init; }

    /// <summary>How many times as long the steps of the other workers take.</summary>
    public int OthersSlowdown => Waits ? Slowdown : 1;

    /// <summary>The number of samples in each worker's batch.</summary>
    public int Batch { get; init; } = 8;

    /// <summary>The duration of the training, in steps of a fast worker.</summary>
    public int Steps { get; init; } = 1000;

    /// <summary>The learning rate at the end of the warm-up.</summary>
    public double Rate { get; init; } = 0.008;

    /// <summary>The factor by which the outer optimizer multiplies steady progress, or Dpwa's lr_factor; 0 for the default.</summary>
    public double Gain { get; init; }

    /// <summary>The momentum of DiLoCo's outer optimizer.</summary>
    public double Momentum { get; init; }

    /// <summary>The number of steps between two updates of a value in SparseLoCo.</summary>
    public int Interval { get; init; }

    /// <summary>The seed of the initial model, the batches and the simulation.</summary>
    public int Seed { get; init; } = 1;

    public bool IsGossip => DpwaMethods.Names.Contains(Method);

    public bool IsClassifier => Text is Problem.Cifar10 or Problem.BatchNorm or Problem.RareTokens;

    /// <summary>The all-reduce on an unlimited link. It learns exactly what one worker learns with all batches.</summary>
    public Recipe AllReduce => Alone with { Batch = Workers * Batch, Steps = Steps / Slowdown };

    /// <summary>The training of one of the fast and healthy workers, without the others and with all data.</summary>
    public Recipe Alone => this with
    {
        Method = Trial.AllReduce,
        Workers = 1,
        Islands = null,
        Batch = Batch * (Islands is null ? 1 : Islands.Ranks.Max()),
        Link = 0,
        Slowdown = 1,
        ByLabel = false,
        Mishap = Mishap == Mishap.RollBack ? Mishap : Mishap.None,
    };

    /// <summary>Returns the learning rate at a time in steps: a warm-up in a tenth of the training, then a cosine to a tenth.</summary>
    public double RateAt(int step)
    {
        int warmUp = Math.Max(1, Steps / 10);
        double progress = HasConstantRate ? 0 : Math.Clamp((double)(step - warmUp) / Math.Max(1, Steps - warmUp), 0, 1);
        return Rate * Mishaps.RateFactor(this, step) * Math.Min((step + 1.0) / warmUp, 0.55 + 0.45 * Math.Cos(Math.PI * progress));
    }

    /// <summary>Returns the cells of this recipe in the results.</summary>
    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"{Text}{(ByLabel ? " by label" : "")}{(Width == UsualWidth ? "" : $" at width {Width}")},{Weights},{Optimizer}"
            + $"{(Beta1 == 0.9 ? "" : FormattableString.Invariant($" with beta1 {Beta1}"))},"
            + $"{(HasConstantRate ? "constant" : "cosine")}{(Mishap == Mishap.None ? "" : $" with {Mishap}")},"
            + $"{Method}{(Waits ? Waiting : "")}{(Islands is null ? "" : $" of {Islands}")},"
            + $"{Workers},{Link},{Slowdown},{Batch},{Steps},{Rate:0.########},{Gain},{Momentum},{Interval},{Seed}");
}
