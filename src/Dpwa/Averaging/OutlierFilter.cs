using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Recognizes a peer whose model must not be averaged, because one of its numbers is damaged or its training diverges: the
/// model is suddenly many times further away than models usually are, far away for its size, and the larger one of the two.
/// </summary>
/// <remarks>
/// A large step alone is no reason. After a rise of the learning rate, healthy models are up to 70 times further apart than
/// before, but only by a third of their size. And because only the larger model is refused, two workers never refuse each
/// other: one of them still comes half-way back in each exchange.
/// </remarks>
/// <param name="meetsFreshWeights">true if late workers average their fresh weights, which are far away; otherwise, false.</param>
internal sealed class OutlierFilter(bool meetsFreshWeights)
{
    private const double ManyTimes = 15;

    /// <summary>Workers start from the same model, so their first distances say little.</summary>
    private const int MinDistances = 4;

    /// <summary>
    /// The distance that is far, as a part of this worker's own model. Two models with independent weights are √2 of it
    /// apart.
    /// </summary>
    private readonly double _far = meetsFreshWeights ? 2 : 0.5;

    /// <summary>A diverging model may need ten steps until it is far away. Its distances must not become the usual ones by then.</summary>
    private readonly double[] _last = new double[64];
    private int _count;

    /// <summary>
    /// The refused peers that are not back yet. They are refused even if they are no longer far away for their size: a bad
    /// model comes back by half of the way at a time, and is of no use before it has arrived.
    /// </summary>
    private readonly HashSet<ulong> _refused = [];

    /// <summary>Whether a distance was not usual since this was last set to false.</summary>
    public bool HasSeenUnusual { get; set; }

    /// <summary>Whether this worker's own model was the bad one when it last met another that was far away.</summary>
    private bool _isAstray;

    /// <summary>Returns a guard for something else of the same worker.</summary>
    public OutlierFilter Another() => new(meetsFreshWeights);

    /// <summary>
    /// Returns true, and remembers the distance, if a model is about as far away as models usually are; otherwise, false.
    /// </summary>
    public bool IsUsual(double squared, ulong peer)
    {
        if (_count >= MinDistances && IsAboveUsual(squared / (ManyTimes * ManyTimes)))
        {
            HasSeenUnusual = true;
            return false;
        }

        _refused.Remove(peer);
        _isAstray = false;
        Remember(squared);
        return true;
    }

    /// <summary>
    /// Judges a model that is not <see cref="IsUsual">usual</see>. Returns null if it may be averaged nevertheless, and
    /// remembers its distance. Otherwise, returns how many times further away it is than usual. If this worker
    /// <paramref name="isBehind"/>, because its process was paused, it is this worker that is suddenly far away.
    /// </summary>
    public double? TimesTooFar(ModelDistance distance, ulong peer, bool isBehind)
    {
        bool isFar = distance.Squared > _far * _far * distance.OwnSize, isLarger = distance.PeerSize > distance.OwnSize;

        // On its way back, a bad model can become smaller than a good one, because noise cancels out.
        bool isBad = _refused.Contains(peer) ? isLarger || !_isAstray : isFar && isLarger;
        if (!isBad || isBehind)
        {
            _isAstray |= isFar && !isLarger;
            Remember(distance.Squared);
            return null;
        }

        _refused.Add(peer);
        return Math.Sqrt(distance.Squared / Usual());
    }

    private void Remember(double squared)
    {
        // Models that are still equal do not tell how far apart they usually are.
        if (squared > 0)
            _last[_count++ % _last.Length] = squared;
    }

    private ReadOnlySpan<double> Known => _last.AsSpan(0, Math.Min(_count, _last.Length));

    /// <summary>Returns the median of the last squared distances.</summary>
    private double Usual()
    {
        Span<double> sorted = stackalloc double[Known.Length];
        Known.CopyTo(sorted);
        sorted.Sort();
        return sorted[sorted.Length / 2];
    }

    /// <summary>Compares with the median without sorting, because each exchange does it.</summary>
    private bool IsAboveUsual(double squared)
    {
        int smaller = 0;
        foreach (double known in Known)
            smaller += known < squared ? 1 : 0;
        return smaller > Known.Length / 2;
    }
}

/// <summary>The squares of the distances between two models, summed while they are averaged.</summary>
internal record struct SquaredDistances
{
    public double OfParameters { get; private set; }

    /// <summary>That of the moments of their optimizers; 0 if those have not crossed.</summary>
    public double OfMoments { get; private set; }

    public void Add(in Piece piece, double squared)
    {
        if (piece.IsMoment)
            OfMoments += squared;
        else
            OfParameters += squared;
    }
}
