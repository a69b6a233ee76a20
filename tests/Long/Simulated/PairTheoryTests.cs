using System.Numerics.Tensors;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Simulation.Simulations;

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
        Estimate.AgreesWith(1 - 1.0 / (N - 1), [.. Enumerable.Range(0, 100).SelectMany(Factors)], sharpness: 0.03);

        static IEnumerable<double> Factors(int seed) =>
            new RandomWalk(Lockstep(Swap with { Rule = new OnePairRule() }, seed), N).Contractions(steps: 20);
    }

    [Fact]
    public void A_random_matching_contracts_by_the_predicted_factor()
    {
        Estimate.AgreesWith((N - 2) / (2.0 * (N - 1)), [.. Enumerable.Range(0, 300).SelectMany(Factors)], sharpness: 0.06);

        static IEnumerable<double> Factors(int seed) =>
            new RandomWalk(Lockstep(Swap with { Rule = new MatchingRule(seed) }, seed), N).Contractions(steps: 8);
    }

    [Fact]
    public void Swaps_conserve_the_mean()
    {
        var walk = new RandomWalk(Lockstep(Swap with { Rule = new MatchingRule(1) }), N);
        float[] mean = walk.Mean;
        for (int step = 0; step < 20; step++)
        {
            walk.Run(1);
            Assert.InRange(TensorPrimitives.Distance(mean, walk.Mean), 0, 1e-5);
        }
    }

    [Fact]
    public void Neighbors_on_a_ring_contract_by_the_predicted_factor_in_the_end()
    {
        // Even steps average the pairs (0, 1), (2, 3) …, odd ones the pairs between them.
        const int workers = 12;
        double[] distances = new RandomWalk(Lockstep(Swap with { Rule = new NeighborRule() }), workers).Run(36);
        double factor = Math.Pow(distances[36] / distances[26], 0.1);
        Assert.Equal(Math.Pow(Math.Cos(2 * Math.PI / workers), 2), factor, 0.005);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Noisy_matching_swaps_reach_a_steady_consensus_distance(bool stepsBeforeSend)
    {
        // UpdateWait publishes the training step, so it makes no difference whether the step was before or after UpdateSend.
        const double predicted = 2.0 * (N - 1) * (N - 1) / N;
        const double rate = 0.5;
        DpwaOptions options = Swap with { Rule = new MatchingRule(1) };
        Estimate.AgreesWith(rate * rate * predicted, RandomWalk.SteadyDistances(options, N, rate, stepsBeforeSend), sharpness: 0.06);
    }

    /// <summary>Exchanges with the next and the previous worker on a ring, in turn. One worker of each pair asks.</summary>
    private sealed class NeighborRule : GossipRule
    {
        public override string? ChoosePeer(PeerChoice peers) =>
            (peers.Self + peers.Step) % 2 == 0 ? peers.Workers[(peers.Self + 1) % peers.Workers.Count] : null;
    }
}
