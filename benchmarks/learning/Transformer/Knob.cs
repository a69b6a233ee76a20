namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A hyperparameter that is tuned on a grid.</summary>
/// <param name="Grid">Its values, in ascending order.</param>
/// <param name="Get">Returns its value in a recipe, which must be on the grid.</param>
/// <param name="Set">Returns a recipe with another value.</param>
internal sealed record Knob(double[] Grid, Func<Recipe, double> Get, Func<Recipe, double, Recipe> Set)
{
    public static readonly Knob Rate =
        new([.. Enumerable.Range(-4, 14).Select(i => Math.ScaleB(0.004, i))], r => r.Rate, (r, value) => r with { Rate = value });

    public static readonly Knob Beta1 = new([0.5, 0.75, 0.9], r => r.Beta1, (r, value) => r with { Beta1 = value });

    public static readonly Knob Gain = new([0.7, 1, 1.4, 2, 2.8, 4, 5.6, 8], r => r.Gain, (r, value) => r with { Gain = value });

    public static readonly Knob Momentum =
        new([0, 0.5, 0.65, 0.8, 0.9, 0.95], r => r.Momentum, (r, value) => r with { Momentum = value });

    public static readonly Knob Interval = new([2, 4, 8, 15, 30, 60], r => r.Interval, (r, value) => r with { Interval = (int)value });

    /// <summary>Returns a recipe with the next larger (1) or smaller (−1) value; null at the end of the grid.</summary>
    public Recipe? Next(Recipe recipe, int direction)
    {
        int index = Array.IndexOf(Grid, Get(recipe)) + direction;
        return index >= 0 && index < Grid.Length ? Set(recipe, Grid[index]) : null;
    }
}
