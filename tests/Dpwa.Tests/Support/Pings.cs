using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Support;

/// <summary>The length of the network in a randomized test.</summary>
internal static class Pings
{
    private const double Shortest = 0.001, Longest = 0.3;

    /// <summary>The key of the random stream, which is separate so that a seed's other draws do not depend on its ping.</summary>
    private const int Stream = -123;

    /// <summary>Returns the seconds of a round trip. A third of the seeds gets less than 40 ms, and another third over 140 ms.</summary>
    public static double Draw(int seed) =>
        Math.Pow(double.Lerp(Math.Sqrt(Shortest), Math.Sqrt(Longest), NormalStream.Uniform(seed, Stream)), 2);
}
