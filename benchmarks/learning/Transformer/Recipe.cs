using System.Globalization;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A training of the transformer for a fixed time: one line of transformer.csv.</summary>
internal sealed record Recipe
{
    public const string Columns = "width,beta1,method,workers,link,slowdown,batch,steps,learning rate,gain,momentum,interval,seed";

    public const string LocalSgd = "local SGD", DiLoCo = "Streaming DiLoCo", SparseLoCo = "SparseLoCo", Gossip = "Dpwa";

    /// <summary>The end of a method's name if <see cref="Waits"/> is true.</summary>
    public const string Waiting = " (waiting)";

    public const int UsualWidth = 64;

    /// <summary>The embedding size of the transformer.</summary>
    public int Width { get; init; } = UsualWidth;

    public double Beta1 { get; init; } = 0.9;

    public string Method { get; init; } = Gossip;

    public int Workers { get; init; } = 1;

    /// <summary>The number of steps in which the weights cross a worker's link, unquantized. 0 means an unlimited link.</summary>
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

    /// <summary>The factor by which a rival's outer optimizer multiplies steady progress.</summary>
    public double Gain { get; init; }

    /// <summary>The momentum of DiLoCo's outer optimizer.</summary>
    public double Momentum { get; init; }

    /// <summary>The number of steps between two updates of a value in SparseLoCo.</summary>
    public int Interval { get; init; }

    /// <summary>The seed of the initial model, the batches and the simulation.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>The all-reduce on an unlimited link. It learns exactly what one worker learns with all batches.</summary>
    public Recipe AllReduce => Alone with { Batch = Workers * Batch, Steps = Steps / Slowdown };

    /// <summary>The training of one of the fast workers, without the others.</summary>
    public Recipe Alone => this with { Method = Trial.AllReduce, Workers = 1, Link = 0, Slowdown = 1 };

    /// <summary>Returns the learning rate at a time in steps: a warm-up in a tenth of the training, then a cosine to a tenth.</summary>
    public double RateAt(int step)
    {
        int warmUp = Math.Max(1, Steps / 10);
        double progress = Math.Clamp((double)(step - warmUp) / Math.Max(1, Steps - warmUp), 0, 1);
        return Rate * Math.Min((step + 1.0) / warmUp, 0.55 + 0.45 * Math.Cos(Math.PI * progress));
    }

    /// <summary>Returns the cells of this recipe in the results.</summary>
    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"{Width},{Beta1},{Method}{(Waits ? Waiting : "")},"
            + $"{Workers},{Link},{Slowdown},{Batch},{Steps},{Rate:0.########},{Gain},{Momentum},{Interval},{Seed}");
}
