namespace Dpwa.Tests.Faults.Checkers;

/// <summary>The true weights of a worker with a one-way method: its live model, and the changes that it must get.</summary>
internal sealed class ExpectedWeights(ModelValues values)
{
    private readonly Change[] _changes = [.. Enumerable.Repeat(Change.None, values.Count)];

    /// <summary>The model to which the changes apply.</summary>
    public double[] Live { get; set; } = new double[values.Count];

    public double this[int element] => _changes[element].Scale * Live[element] + _changes[element].Offset;

    /// <summary>Drops all changes.</summary>
    public void Restart(double[] live)
    {
        Live = live;
        Array.Fill(_changes, Change.None);
    }

    /// <summary>Appends <c>x ← scale · x + offset</c>, which has been computed from values of some magnitude.</summary>
    public void Append(int element, double scale, double offset, double magnitude)
    {
        Change old = _changes[element];
        _changes[element] = new(scale * old.Scale, scale * old.Offset + offset, old.Count + 1, Math.Max(old.Magnitude, magnitude));
    }

    /// <summary>Returns the largest error that rounding explains after the changes so far and one more, of some magnitude.</summary>
    public double Rounding(int element, double magnitude)
    {
        Change change = _changes[element];
        double live = double.IsFinite(Live[element]) ? Live[element] : 0;
        return (change.Count + 1) * values.RoundingInFloat32(element, ModelValues.Largest(live, change.Magnitude, magnitude));
    }

    /// <summary>Fails unless some consecutive weights are the expected ones.</summary>
    public void Check(int first, double[] actual, string problem)
    {
        for (int i = first; i < first + actual.Length; i++)
            values.Near(i, this[i], actual[i - first], Rounding(i, 0), problem);
    }

    private readonly record struct Change(double Scale, double Offset, int Count, double Magnitude)
    {
        public static Change None => new(1, 0, 0, 0);
    }
}
