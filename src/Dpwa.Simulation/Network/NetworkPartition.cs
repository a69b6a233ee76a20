namespace Dpwa.Simulation.Network;

/// <summary>
/// A period in which the workers from <paramref name="First"/> to <paramref name="Last"/> and all others cannot reach each other. Messages
/// between them are lost, connections stay open, and workers notice only by timeouts.
/// </summary>
/// <param name="First">The index of the first worker that is cut off.</param>
/// <param name="Last">The index of the last worker that is cut off.</param>
/// <param name="From">The start, in virtual time.</param>
/// <param name="To">The end, in virtual time.</param>
public sealed record NetworkPartition(int First, int Last, TimeSpan From, TimeSpan To)
{
    internal bool Separates(int a, int b, TimeSpan now) => now >= From && now < To && IsWithin(a) != IsWithin(b);

    private bool IsWithin(int worker) => worker >= First && worker <= Last;
}
