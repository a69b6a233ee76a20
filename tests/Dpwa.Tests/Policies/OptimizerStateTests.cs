using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Policies;

/// <summary>The optimizer is the user's. Its state stays with its worker.</summary>
public class OptimizerStateTests
{
    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 0)]
    public void A_NaN_costs_one_step_because_the_optimizer_is_made_valid_too(bool recovers, int replacements)
    {
        using var training = new Scenario(2) { UsesAdam = true, Options = new() { Policies = new() { NanRecovery = recovers } } };
        training.Train(100, worker => worker.LossScale = worker is { Index: 0, Step: 50 } ? double.NaN : 1);
        Assert.Equal(replacements, training[0].Results.Count(result => result.ModelWasReplaced));
        Assert.Equal(recovers, training[0].Weights.All(float.IsFinite));
        Assert.InRange(training[1].Accuracy, 0.6, 1);
    }

    [Theory]
    [MemberData(nameof(Scenario.Types), MemberType = typeof(Scenario))]
    public void An_optimizer_that_overwrites_the_model_with_its_own_copy_is_reported_once(ElementType type)
    {
        using var training = new Scenario(2) { UsesAdam = true, ByLabel = true, Type = type };
        TrainWithMasterWeights(training, steps: 300);
        Assert.All(training.Workers, worker => Assert.Single(worker.Logs.Of(nameof(LogMessages.AveragingIsUndone))));
    }

    [Theory]
    [MemberData(nameof(Scenario.Types), MemberType = typeof(Scenario))]
    public void Master_weights_that_undo_sparse_gossip_are_reported_within_100_steps(ElementType type)
    {
        using var training = new Scenario(2) { UsesAdam = true, Type = type, Options = GossipMethods.Options(GossipMethods.Sparse) };
        TrainWithMasterWeights(training, steps: 100);
        Assert.All(training.Workers, worker => Assert.Single(worker.Logs.Of(nameof(LogMessages.AveragingIsUndone))));
    }

    private static void TrainWithMasterWeights(Scenario training, int steps)
    {
        float[][] masters = [.. training.Workers.Select(worker => worker.Weights)];
        training.Train(steps, worker =>
        {
            (worker.Weights, worker.Rate) = (masters[worker.Index], 0.003);
            worker.Learn();
            (masters[worker.Index], worker.Rate) = (worker.Weights, 0);
        });
    }
}
