using System.Numerics.Tensors;
using Dpwa.Benchmarks.Learning.Transformer.Rivals;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The way in which the larger of two islands counts for more.</summary>
internal enum SizeRule
{
    /// <summary>It does not: both have the same learning rate and the same mixing weight.</summary>
    Ignored,

    /// <summary>By its learning rate, as in the Python package.</summary>
    ByRate,

    /// <summary>By its mixing weight. The engine cannot do this, so it needs <see cref="Recipe.ExactAveraging"/>.</summary>
    ByWeight,
}

/// <summary>Two workers of one and of four ranks. Their steps take equally long, and each rank has a batch of the recipe's size.</summary>
internal sealed record Islands(SizeRule Rule)
{
    public static readonly int[] Ranks = [1, 4];

    /// <summary>This table applies √N from the first step instead of a ramp, so it must not raise a rate beyond this one.</summary>
    private const double HighestScaledRate = 3e-3;

    /// <summary>Returns the factor of a worker's learning rate.</summary>
    public double RateFactor(Recipe recipe, int worker)
    {
        double share = (double)Ranks[worker] / Ranks.Sum(), relativeSize = Rule == SizeRule.ByRate ? share * Ranks.Length : 1;
        if (recipe.Optimizer == OptimizerKind.Sgd)
            return relativeSize;

        // With weights, the counterpart of √N is the ratio of a worker's gradient noise to that of all ranks.
        double forNoise = Math.Sqrt(Rule == SizeRule.ByWeight ? 1 / share : Ranks.Length);
        return Math.Max(1, Math.Min(forNoise, HighestScaledRate / recipe.Rate)) * Math.Sqrt(relativeSize);
    }

    /// <summary>Returns averaging in lockstep, as often as Dpwa's on the recipe's link, but without delay or outer optimizer.</summary>
    public IRival ExactAveraging(Recipe recipe) => new Averaging(
        Interval: Math.Max(1, recipe.Link / 7), recipe.Steps, Rule == SizeRule.ByWeight ? (float)Ranks[1] / Ranks.Sum() : 0.5f);

    public override string ToString() => $"{string.Join(" + ", Ranks)} ranks {Rule}";

    private sealed record Averaging(int Interval, int LastStep, float WeightOfLarge) : IRival
    {
        public double MergeTime => 0;

        public void Synchronize(int step, float[][] models)
        {
            Range due = step == LastStep ? Range.All : Lockstep.FragmentAt(step, Interval, models[0].Length);
            Span<float> small = models[0].AsSpan(due), large = models[1].AsSpan(due);
            TensorPrimitives.Lerp(small, large, WeightOfLarge, large);
            large.CopyTo(small);
        }
    }
}
