namespace Dpwa.Training;

/// <summary>Measures how far the links fall short of what sparse gossip needs, and derives its settings for a slow link.</summary>
/// <remarks>
/// The fewer weights the workers can publish, the longer each one waits for its turn, and the more of its progress the pull discards. A
/// weight is then published further along its way, by a <i>lead</i>, and blocks are visited less often. See docs/internals/rules.md.
/// </remarks>
internal sealed class LinkShortfall
{
    /// <summary>The share of the weights that all workers together must publish in a step for a link not to count as slow.</summary>
    private const double NeededShare = 0.012;

    // A round counts as at most four times that share, and at least a 64th, so that a burst or a stall does not decide.
    private const double MinHalvings = -2;
    private const double MaxHalvings = 6;

    /// <summary>The weight of the latest round.</summary>
    private const double Smoothing = 0.05;

    private const double LeadPerHalving = 0.45;
    private const int UsualInterval = 4;
    private const int MaxInterval = 16;

    private double _halvings = MinHalvings;

    /// <summary>The multiple of its residual by which a weight should move on before it is published.</summary>
    public double Lead => LeadPerHalving * Halvings;

    /// <summary>The steps between two visits of a block. Up to its limit, a visit publishes as many values on any slow link.</summary>
    public int VisitInterval => (int)Math.Min(MaxInterval, Math.Round(UsualInterval * Math.Pow(2, Halvings)));

    /// <summary>How often the needed share must be halved to give the recent one; 0 on a fast link. Any thread may read it.</summary>
    private double Halvings => Math.Max(0, Volatile.Read(ref _halvings));

    /// <summary>Records the share of the weights that the links let all workers together publish in a step.</summary>
    public void Record(double share)
    {
        double halvings = Math.Clamp(Math.Log2(NeededShare / share), MinHalvings, MaxHalvings);
        Volatile.Write(ref _halvings, double.Lerp(_halvings, halvings, Smoothing));
    }
}
