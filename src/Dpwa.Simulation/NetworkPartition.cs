namespace Dpwa.Simulation;

/// <summary>
/// A network partition: for a period, the workers with ranks <paramref name="First"/> to <paramref name="Last"/> are cut
/// off from all others. Messages across the partition are dropped without closing the connection, so workers detect it only
/// by timeouts.
/// </summary>
/// <param name="First">The rank of the first worker that is cut off.</param>
/// <param name="Last">The rank of the last worker that is cut off.</param>
/// <param name="From">The start, in virtual time.</param>
/// <param name="To">The end, in virtual time.</param>
public sealed record NetworkPartition(int First, int Last, TimeSpan From, TimeSpan To)
{
    internal bool Separates(int a, int b, TimeSpan now) => now >= From && now < To && IsWithin(a) != IsWithin(b);

    private bool IsWithin(int worker) => worker >= First && worker <= Last;
}
