using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

/// <summary>
/// Tests the cycle of UpdateSend and UpdateWait, using the production workers in virtual time.
/// </summary>
public class UpdateCycleTests
{
    private static readonly DpwaOptions Options = new() { Method = "dpwa", Workers = [new("w1", "virtual", 1), new("w2", "virtual", 2)] };

    /// <summary>Returns two workers, whose models are filled with 0 and 1.</summary>
    private static VirtualCluster Cluster(DpwaOptions options)
    {
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(4), seed: 1);
        cluster.Model(1).Values().Fill(1);
        return cluster;
    }

    [Fact]
    public void The_loss_travels_with_the_parameters_and_decides_the_factor()
    {
        VirtualCluster cluster = Cluster(Options with { Interpolation = "loss" });
        cluster.UpdateSend(1, loss: 1);
        cluster.UpdateSend(0, loss: 7);

        UpdateResult result = cluster.UpdateWait(0, loss: 3);

        Assert.Equal((0.75, 1), (result.Factor, result.PeerLoss));
        Assert.Equal(0.75f, cluster.Model(0).Values()[0]);
    }

    [Fact]
    public void An_exception_in_a_rule_rejects_the_exchange_and_changes_nothing()
    {
        var rule = new FactorRule(_ => throw new InvalidOperationException("out of order"));
        VirtualCluster cluster = Cluster(Options with { Rule = rule });
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        UpdateResult result = cluster.UpdateWait(0, 1);
        Assert.Equal(UpdateOutcome.Rejected, result.Outcome);
        Assert.Contains("out of order", result.Reason, StringComparison.Ordinal);
        Assert.Equal(0, cluster.Model(0).Values()[0]);
        Assert.False(cluster[1].Worker.Model!.Parts.Replica.Newest!.IsLeased);
    }

    /// <summary>A bug of the Python library dpwa: it does not average the statistics of BatchNorm.</summary>
    [Fact]
    public void Statistics_are_averaged_too()
    {
        var layout = new ParameterLayout([
            new("weight", [3], ElementType.Float32, TensorRole.Parameter),
            new("running_var", [3], ElementType.Float32, TensorRole.Statistic)]);
        var cluster = new VirtualCluster(Options, layout, seed: 1);
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(0, 1);
        cluster.Model(0).Values(1).Fill(1);
        cluster.UpdateWait(0, 1);
        Assert.Equal(0.5f, cluster.Model(0).Values(1)[0]);
    }

    [Fact]
    public void The_share_of_steps_with_an_exchange_is_the_fetch_probability()
    {
        VirtualCluster cluster = Cluster(Options with { FetchProbability = 0.25 });
        cluster.UpdateSend(1, 1);
        int fetched = 0;
        const int steps = 2000;
        for (int i = 0; i < steps; i++)
        {
            cluster.UpdateSend(0, 1);
            fetched += cluster.UpdateWait(0, 1).Outcome != UpdateOutcome.Skipped ? 1 : 0;
        }

        // Six standard deviations of the binomial distribution.
        double deviation = Math.Sqrt(steps * 0.25 * 0.75);
        Assert.InRange(fetched, steps * 0.25 - 6 * deviation, steps * 0.25 + 6 * deviation);
    }

    /// <summary>Mixed-precision training occasionally produces a NaN loss.</summary>
    [Theory]
    [InlineData("loss", 0, double.NaN)]
    [InlineData("loss", 0, -1)]
    [InlineData("constant", 1, double.NaN)]
    [InlineData("constant", 1, double.PositiveInfinity)]
    public void A_step_with_an_invalid_loss_has_no_exchange(string interpolation, double threshold, double useless)
    {
        VirtualCluster cluster = Cluster(Options with { Interpolation = interpolation, DivergenceThreshold = threshold });
        cluster.UpdateSend(1, 1);

        // There is no earlier valid loss to publish, so peers take nothing from this snapshot.
        cluster.UpdateSend(0, useless);
        UpdateResult first = cluster.UpdateWait(0, useless);
        Assert.Equal((UpdateOutcome.Skipped, 0d), (first.Outcome, first.Factor));
        Assert.Contains("this step has no exchange", first.Reason, StringComparison.Ordinal);
        Assert.Equal((1d, 1L), (cluster[0].Worker.Ledgers.Version.Clock, cluster[0].Worker.Ledgers.Step));
        Assert.Equal(double.MaxValue, cluster[0].Worker.Model!.Parts.Replica.Newest!.Loss);

        // Only the loss passed to UpdateWait is invalid. The snapshot that has arrived waits for the next step.
        cluster.UpdateSend(0, 1);
        Assert.Equal(UpdateOutcome.Skipped, cluster.UpdateWait(0, useless).Outcome);
        cluster.UpdateSend(0, useless);
        Assert.Equal(1, cluster[0].Worker.Model!.Parts.Replica.Newest!.Loss);
        UpdateResult result = cluster.UpdateWait(0, 1);
        Assert.Equal((UpdateOutcome.Averaged, 0.5), (result.Outcome, result.Factor));
        Assert.DoesNotContain(cluster[1].Worker.Endpoint.Peers.Statuses(cluster.Now), p => p.BadPayloads > 0);
    }

    [Fact]
    public void Any_loss_is_accepted_if_the_method_ignores_it()
    {
        VirtualCluster other = Cluster(Options);
        other.UpdateSend(1, -1);
        other.UpdateSend(0, double.NegativeInfinity);
        Assert.Equal(UpdateOutcome.Averaged, other.UpdateWait(0, -5).Outcome);
    }
}
