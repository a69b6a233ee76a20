namespace Dpwa.Policies;

/// <summary>The recent squared distances to the peers' models. Their median is the <i>usual</i> distance.</summary>
internal sealed class DistanceHistory
{
    /// <summary>The number of distances. It is so large that a model which diverges over ten steps does not shift the median.</summary>
    public const int Capacity = 64;

    private const int MinCount = 4;

    private readonly double[] _distances = new double[Capacity];
    private int _count;

    /// <summary>Whether there are enough distances for a verdict. Workers start from the same model, so the first say little.</summary>
    public bool IsRepresentative => _count >= MinCount;

    private ReadOnlySpan<double> Recent => _distances.AsSpan(0, Math.Min(_count, Capacity));

    /// <summary>Adds a distance. If the history is full, it replaces the oldest.</summary>
    public void Add(double squared)
    {
        _distances[_count % Capacity] = squared;
        _count++;
    }

    /// <summary>Replaces all distances with one, which thereby becomes the usual distance at once.</summary>
    public void Fill(double squared) => _distances.AsSpan().Fill(squared);

    /// <summary>Compares a distance with the median. This runs in every exchange, so it counts instead of sorting.</summary>
    public bool IsAboveMedian(double squared)
    {
        int larger = 0;
        foreach (double known in Recent)
            larger += known >= squared ? 1 : 0;
        return Recent.Length - larger > Recent.Length / 2;
    }

    /// <summary>Returns the median, or 0 if the history is empty.</summary>
    public double Median()
    {
        if (Recent.IsEmpty)
            return 0;
        Span<double> sorted = stackalloc double[Recent.Length];
        Recent.CopyTo(sorted);
        sorted.Sort();
        return sorted[sorted.Length / 2];
    }
}
