namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The fault that is injected into a training.</summary>
internal enum Mishap
{
    None,

    /// <summary>The first worker's learning rate is 100 times too high for 30 steps, from the middle of the training.</summary>
    Divergence,

    /// <summary>The same happens to all workers. They then load earlier weights, three steps apart, but keep their optimizers.</summary>
    RollBack,

    /// <summary>In each step, a tenth of the pairs of workers cannot reach each other, and their connections break.</summary>
    FailingConnections,

    /// <summary>The first worker, which saves, misses the first 25 steps. That is too few for it to copy a model.</summary>
    LateSaver,
}

/// <summary>Lets the <see cref="Mishap"/> of a recipe happen to one worker.</summary>
internal sealed class Mishaps(Recipe recipe, int worker)
{
    private const int BadSteps = 30, Margin = 10, StepsBetweenLoads = 3;

    private byte[][] _checkpoint = [];

    /// <summary>The worker's own recipe.</summary>
    public Recipe Recipe => recipe.Mishap == Mishap.Divergence && worker > 0 ? recipe with { Mishap = Mishap.None } : recipe;

    /// <summary>Returns the factor of a worker's learning rate at a time in steps.</summary>
    public static double RateFactor(Recipe own, int time) =>
        own.Mishap is Mishap.Divergence or Mishap.RollBack && time - own.Steps / 2 is >= 0 and < BadSteps ? 100 : 1;

    /// <summary>Saves or loads the checkpoint of a roll-back, if this is due before a step. Returns true if it has loaded it.</summary>
    public bool RollsBack(IParameterSet weights, int time)
    {
        if (recipe.Mishap != Mishap.RollBack)
            return false;
        if (time == recipe.Steps / 2 - Margin)
            _checkpoint = [.. Enumerable.Range(0, weights.Layout.Tensors.Length).Select(i => weights.Segment(i).ToArray())];
        if (time != recipe.Steps / 2 + BadSteps + Margin + StepsBetweenLoads * worker)
            return false;
        foreach ((int index, byte[] values) in _checkpoint.Index())
            values.CopyTo(weights.Segment(index));
        return true;
    }
}
