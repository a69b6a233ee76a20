using System.Numerics.Tensors;
using Dpwa.Tests.Simulation;
using static Dpwa.Tests.Simulation.Simulations;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Compares the production state machines with theory, for pulling from a random peer.</summary>
public class PullTheoryTests
{
    private const int N = 8;

    /// <summary>
    /// E[V′]/V, the expected factor by which a round shrinks the consensus distance V, if all workers pull at once from
    /// a random peer with a mixing factor of ½.
    /// </summary>
    private const double Contraction = (N - 2.0) * (2 * N - 3) / (4 * (N - 1) * (N - 1));

    [Fact]
    public void Simultaneous_pulls_contract_by_the_predicted_factor()
    {
        Estimate.AgreesWith(Contraction, [.. Enumerable.Range(0, 150).SelectMany(Factors)], sharpness: 0.06);

        static IEnumerable<double> Factors(int seed) => new RandomWalk(Lockstep(Pull, seed), N).Contractions(steps: 8);
    }

    [Fact]
    public void Pulling_does_not_conserve_the_mean()
    {
        Assert.InRange(Enumerable.Range(0, 10).Average(Drift), 0.1, double.MaxValue);

        static double Drift(int seed)
        {
            var walk = new RandomWalk(Lockstep(Pull, seed), N);
            float[] mean = walk.Mean;
            walk.Run(10);
            return TensorPrimitives.Distance(mean, walk.Mean);
        }
    }

    [Theory]
    [InlineData(true, Contraction)]
    [InlineData(false, 0.25)]
    public void Noisy_pulls_reach_a_steady_consensus_distance(bool stepsBeforeSend, double keptOfStep)
    {
        // In the steady state, V = Contraction·V + kept·(N − 1)·η²σ². A step before UpdateSend is contracted like
        // everything else. Of a step during the fetch, half is kept.
        const double rate = 0.5;
        double predicted = keptOfStep * (N - 1) * rate * rate / (1 - Contraction);
        Estimate.AgreesWith(predicted, RandomWalk.SteadyDistances(Pull, N, rate, stepsBeforeSend), sharpness: 0.06);
    }
}
