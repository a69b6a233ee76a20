using System.Globalization;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A training of the transformer for a fixed number of steps: one line of transformer.csv.</summary>
internal sealed record Recipe
{
    public const string Columns = "text,method,workers,link,batch,steps,learning rate,seed";

    /// <summary>The text to learn; see <see cref="Texts"/>.</summary>
    public string Text { get; init; } = Texts.Whole;

    public string Method { get; init; } = Trial.Gossip;

    public int Workers { get; init; } = 1;

    /// <summary>The number of steps in which the model crosses a worker's link as float32. 0 means an unlimited link.</summary>
    public int Link { get; init; }

    /// <summary>The number of samples in each worker's batch.</summary>
    public int Batch { get; init; } = 8;

    public int Steps { get; init; } = 500;

    /// <summary>The learning rate at the end of the warm-up.</summary>
    public double Rate { get; init; } = 0.004;

    /// <summary>The seed of the initial model, the batches and the simulation.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>
    /// The all-reduce that takes as long. After each step, every worker sends 2·(N−1)/N of the gradient, the least that is possible.
    /// It learns exactly what one worker learns with all batches, so it is trained and stored as that.
    /// </summary>
    public Recipe AllReduce => this with
    {
        Method = Trial.AllReduce,
        Workers = 1,
        Link = 0,
        Batch = Workers * Batch,
        Steps = (int)Math.Ceiling(Steps / (1 + 2.0 * (Workers - 1) / Workers * Link)),
    };

    /// <summary>Returns the learning rate of a step, counted from 0: a warm-up in a tenth of the steps, then a cosine to a tenth.</summary>
    public double RateAt(int step)
    {
        int warmUp = Math.Max(1, Steps / 10);
        double progress = Math.Clamp((double)(step - warmUp) / Math.Max(1, Steps - warmUp), 0, 1);
        return Rate * Math.Min((step + 1.0) / warmUp, 0.55 + 0.45 * Math.Cos(Math.PI * progress));
    }

    /// <summary>Returns the cells of this recipe in the results.</summary>
    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Text},{Method},{Workers},{Link},{Batch},{Steps},{Rate:0.########},{Seed}");
}
