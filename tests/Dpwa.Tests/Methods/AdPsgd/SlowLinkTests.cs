namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>Tests when a worker starts a second swap beside a slow one.</summary>
public sealed class SlowLinkTests(ITestOutputHelper output)
{
    private static readonly DpwaOptions AdPsgd = new() { Method = GossipMethods.AdPsgd };

    [Fact]
    public void If_all_links_are_slow_a_swap_has_its_link_for_itself()
    {
        const int stepsPerModel = 4;
        using var run = new NoisyQuadratic(4) { Options = AdPsgd, Network = NoisyQuadratic.Links(stepsPerModel) };
        run.Train(400);

        double stepsPerSwap = run.Workers.SelectMany(Swaps).Average(swap => swap.Transfer / NoisyQuadratic.StepTime);
        output.WriteLine($"A swap takes {stepsPerSwap:0.0} steps.");

        // Offers that cross still lead to two swaps at times. With a second one beside each slow swap, the mean is 6.9.
        Assert.InRange(stepsPerSwap, stepsPerModel, 1.4 * stepsPerModel);
    }

    [Theory]
    [InlineData(4)]
    [InlineData(16)]
    public void On_slow_links_the_pairs_keep_changing(int stepsPerModel)
    {
        using var run = new NoisyQuadratic(4) { Options = AdPsgd, Network = NoisyQuadratic.Links(stepsPerModel) };
        run.Train(600);

        Assert.All(run.Workers, worker =>
            Assert.InRange(worker.Dpwa.Peers.Max(peer => peer.Exchanges), 5, 0.55 * worker.Dpwa.Peers.Sum(peer => peer.Exchanges)));
    }

    [Theory]
    [Slow]
    [InlineData(0.25, 16)]
    [InlineData(0.25, 64)]
    [InlineData(1, 16)]
    [InlineData(1, 64)]
    public void One_slow_peer_does_not_keep_the_others_from_averaging(double stepsPerModel, double ofSlowPeer)
    {
        const int steps = 500;
        using var run = new NoisyQuadratic(4) { Options = AdPsgd, Network = NoisyQuadratic.Links(stepsPerModel) };
        run.Cluster.Network.SetRate(3, NoisyQuadratic.RateOf(ofSlowPeer));
        run.Train(steps);
        using var withoutIt = new NoisyQuadratic(3) { Options = AdPsgd, Network = NoisyQuadratic.Links(stepsPerModel) };
        withoutIt.Train(steps);

        double loss = run.Workers[..3].Max(worker => worker.Loss);
        output.WriteLine($"Loss: {loss:0.0000} in the worst fast worker, and {withoutIt.WorstLoss:0.0000} without the slow peer.");
        Assert.InRange(loss, 0, 1.05 * withoutIt.WorstLoss);
    }

    /// <summary>The reference is the loss of the earlier rule, which allowed a second swap beside any that took over a step.</summary>
    [Theory]
    [Slow]
    [InlineData(0.25, 64, 0.03321)]
    [InlineData(1, 16, 0.03098)]
    [InlineData(1, 64, 0.03441)]
    public void Beside_one_slow_peer_workers_learn_as_much_as_if_any_slow_swap_allowed_a_second(
        double stepsPerModel, double ofSlowPeer, double reference)
    {
        List<double> losses = [];
        for (int slow = 0; slow < 4; slow++)
        {
            using var run = new NoisyQuadratic(4) { Options = AdPsgd, Network = NoisyQuadratic.Links(stepsPerModel) };
            run.Cluster.Network.SetRate(slow, NoisyQuadratic.RateOf(ofSlowPeer));
            run.Train(500);
            losses.AddRange(run.Workers.Where(worker => worker.Index != slow).Select(worker => worker.Loss));
        }

        output.WriteLine($"Mean loss of the fast workers: {losses.Average():0.00000}, against {reference:0.00000}.");
        Assert.InRange(losses.Average(), 0, 1.02 * reference);
    }

    private static IEnumerable<UpdateResult> Swaps(NoisyQuadratic.Worker worker) =>
        worker.Results.Where(result => result.Outcome == UpdateOutcome.Averaged);
}
