using Dpwa.Simulation.Runs;
using Dpwa.Tests;
using Dpwa.Tests.Simulation;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>
/// Compares the production state machines with theory, for pairwise averaging.
/// </summary>
public class PairTheoryTests
{
    private const int N = 8;

    private static readonly DpwaOptions Swap = GossipMethods.Options("ad-psgd");

    [Fact]
    public void One_random_pair_a_round_contracts_by_one_over_N_minus_1()
    {
        DpwaOptions options = Swap with { Rule = new OnePairRule() };
        SimulationSettings settings = Simulations.Of(options, N, rounds: 20, dimension: 4) with { Repeat = 100 };
        Estimate.AgreesWith(1 - 1.0 / (N - 1), Simulations.Factors(settings), sharpness: 0.03);
    }

    [Fact]
    public void A_random_matching_contracts_by_the_predicted_factor()
    {
        Estimate.AgreesWith((N - 2) / (2.0 * (N - 1)), [.. Enumerable.Range(0, 300).SelectMany(Factors)], sharpness: 0.06);

        static IEnumerable<double> Factors(int seed) =>
            Simulations.Factors(
                Simulations.Of(Swap with { Rule = new MatchingRule(seed) }, N, rounds: 8, dimension: 4) with { Seed = seed });
    }

    [Fact]
    public void Swaps_conserve_the_mean()
    {
        SimulationResult result = Simulator.Run(Simulations.Of(Swap with { Rule = new MatchingRule(1) }, N, rounds: 20, dimension: 4));
        Assert.All(result.Rounds, figures => Assert.True(figures.Loss < 1e-10, $"round {figures.Round}: {figures.Loss}"));
    }

    [Fact]
    public void Neighbors_on_a_ring_contract_by_the_predicted_factor_in_the_end()
    {
        // Even steps average the pairs (0, 1), (2, 3) …, odd ones the pairs between them.
        const int nodes = 12;
        SimulationResult result = Simulator.Run(Simulations.Of(Swap with { Rule = new NeighborRule() }, nodes, rounds: 40, dimension: 4));
        double factor = Math.Pow(result.Rounds[36].ConsensusDistance / result.Rounds[26].ConsensusDistance, 0.1);
        Assert.Equal(Math.Pow(Math.Cos(2 * Math.PI / nodes), 2), factor, 0.005);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Noise_and_matching_swaps_come_to_a_steady_distance(bool stepsBeforeSend)
    {
        // UpdateWait publishes the training step, so it makes no difference whether the step was before or after UpdateSend.
        const double predicted = 2.0 * (N - 1) * (N - 1) / N;
        const double rate = 0.5;
        DpwaOptions options = Swap with { Rule = new MatchingRule(1) };
        SimulationSettings settings = Simulations.Of(options, N, rounds: 150) with
        {
            StepsBeforeSend = stepsBeforeSend,
            Problem = Simulations.Noise(dimension: 8, rate),
            Repeat = 20,
        };
        Estimate.AgreesWith(rate * rate * predicted, Simulations.Steady(settings, from: 30), sharpness: 0.06);
    }

    /// <summary>Exchanges with the next and the previous worker on a ring, in turn. One worker of each pair asks.</summary>
    private sealed class NeighborRule : GossipRule
    {
        public override string? ChoosePeer(PeerChoice peers) =>
            (peers.Self + peers.Step) % 2 == 0 ? peers.Workers[(peers.Self + 1) % peers.Workers.Count] : null;
    }
}
