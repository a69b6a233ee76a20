namespace Dpwa.Tests.Methods.Auto;

public class AutoMethodTests
{
    [Theory]
    [InlineData(0.001)]
    [InlineData(0.15)]
    public void A_run_keeps_AD_PSGD_on_fast_links_whatever_their_latency(double latency)
    {
        using var run = new NoisyQuadratic(4) { Options = new(), Network = NoisyQuadratic.Links(0.05) with { Latency = latency } };
        run.Train(150);
        Assert.All(run.Workers, worker => Assert.Equal(GossipMethods.AdPsgd, worker.Decisions.Method));
    }

    [Theory]
    [InlineData(4)]
    [InlineData(128)]
    public void On_slow_links_all_workers_switch_early_and_say_so_once(double stepsPerModel)
    {
        using var run = new NoisyQuadratic(4) { Options = new(), Network = NoisyQuadratic.Links(stepsPerModel) };

        run.Train(50);
        Assert.All(run.Workers, worker => Assert.Equal(GossipMethods.Sparse, worker.Decisions.Method));

        // The first swaps fill the queues of the links, so that a request may time out.
        int warnings = run.Warnings.Length;
        run.Train(100);

        Assert.All(run.Workers, worker => Assert.Single(worker.Logs.Of("MethodSwitched")));
        Assert.InRange(run.WorstLoss, 0, NoisyQuadratic.LossAlone(150));
        Assert.Equal(warnings, run.Warnings.Length);
    }

    [Fact]
    public void The_last_swap_does_not_hold_up_the_first_sparse_messages()
    {
        using var run = new NoisyQuadratic(2) { Options = new(), Network = NoisyQuadratic.Links(stepsPerModel: 256) };

        run.Train(100);

        Assert.All(run.Workers, worker => Assert.Contains(worker.Results, result => result.Outcome == UpdateOutcome.Averaged));
        Assert.Empty(run.Warnings);
    }

    [Fact]
    public void A_worker_that_starts_15_steps_late_gives_up_a_slow_download_and_catches_up_without_one()
    {
        using var run = new NoisyQuadratic(2) { Options = new(), Network = NoisyQuadratic.Links(stepsPerModel: 100) };

        run.Train(15, only: [0]);
        run.Train(135);

        // It takes two seconds to find out that the link is slow.
        Assert.InRange(run.Cluster.Now / NoisyQuadratic.StepTime, 150, 175);
        Assert.Null(run[1].Decisions.StateTransferSource);
        Assert.InRange(run.WorstLoss, 0, 0.9 * NoisyQuadratic.LossAlone(150));
    }

    [Fact]
    public void A_method_that_is_set_never_changes()
    {
        using var run = new NoisyQuadratic(2) { Options = new() { Method = GossipMethods.AdPsgd }, Network = NoisyQuadratic.Links(4) };
        run.Train(100);
        Assert.All(run.Workers, worker => Assert.Equal(GossipMethods.AdPsgd, worker.Decisions.Method));
    }

    [Fact]
    public void A_hung_worker_is_not_mistaken_for_a_slow_link()
    {
        using var run = new NoisyQuadratic(2) { Options = new() };
        run.Train(20);

        run.Cluster.Freeze(1, frozen: true);
        run.Train(150, only: [0]);

        Assert.Equal(GossipMethods.AdPsgd, run[0].Decisions.Method);
    }

    [Fact]
    public void A_joiner_follows_the_method_of_the_run_although_its_own_links_are_fast()
    {
        using var run = new NoisyQuadratic(3) { Options = new() };
        run.Connect(0, static options => options with { Method = GossipMethods.Sparse });
        run.Train(100, only: [0, 1]);

        run.Train(20);

        Assert.All(run.Workers, worker => Assert.Equal(GossipMethods.Sparse, worker.Decisions.Method));
        Assert.InRange(run[2].Loss / run[0].Loss, 0.8, 1.2);
    }
}
