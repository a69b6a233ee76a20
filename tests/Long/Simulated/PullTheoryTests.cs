using Dpwa.Simulation.Runs;
using Dpwa.Tests;
using Dpwa.Tests.Simulation;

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
    public void Everyone_pulling_at_once_contracts_by_the_predicted_factor()
    {
        SimulationSettings settings = Simulations.Of(Simulations.Pull, N, rounds: 8, dimension: 4) with { Repeat = 150 };
        Estimate.AgreesWith(Contraction, Simulations.Factors(settings), sharpness: 0.06);
    }

    [Fact]
    public void Pulling_does_not_conserve_the_mean()
    {
        SimulationResult result = Simulator.Run(Simulations.Of(Simulations.Pull, N, rounds: 10, dimension: 4) with { Repeat = 10 });
        Assert.True(result.Rounds[^1].Loss > 1e-3, $"the mean moved by {result.Rounds[^1].Loss}");
    }

    [Theory]
    [InlineData(true, Contraction)]
    [InlineData(false, 0.25)]
    public void Noise_and_pulling_come_to_a_steady_distance(bool stepsBeforeSend, double keptOfStep)
    {
        // In the steady state, V = Contraction·V + kept·(N − 1)·η²σ². A step before UpdateSend is contracted like
        // everything else. Of a step during the fetch, half is kept.
        const double rate = 0.5;
        SimulationSettings settings = Simulations.Of(Simulations.Pull, N, rounds: 150) with
        {
            StepsBeforeSend = stepsBeforeSend,
            Problem = Simulations.Noise(dimension: 8, rate),
            Repeat = 20,
        };
        double predicted = keptOfStep * (N - 1) * rate * rate / (1 - Contraction);
        Estimate.AgreesWith(predicted, Simulations.Steady(settings, from: 30), sharpness: 0.06);
    }
}
