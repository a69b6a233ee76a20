using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Simulation.Simulations;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Compares clusters of 512 workers with what the papers say of them.</summary>
public class LargeClusterTests
{
    [Theory]
    [InlineData("dpwa", 0)]
    [InlineData("dpwa", 0.01)]
    [InlineData("ad-psgd", 0)]
    [InlineData("ad-psgd", 0.01)]
    public void Workers_reach_consensus_in_the_published_number_of_steps(string method, double failureRate)
    {
        DpwaOptions options = GossipMethods.Options(method) with { Rule = method == "dpwa" ? null : new MatchingRule(1) };
        double[][] runs = [.. Enumerable.Range(1, 3).Select(seed => Start(seed).Run(18))];
        double[] variances = [.. runs[0].Select((_, step) => runs.Average(distances => distances[step]) / 512)];
        Assert.InRange(variances[0], 0.8, 1.2);
        Assert.InRange(Array.FindIndex(variances, variance => variance < 1e-4), 13, 15);

        RandomWalk Start(int seed) =>
            new(Lockstep(options, seed) with { Network = new() { FailureRate = failureRate } }, workers: 512, dimension: 1);
    }
}
