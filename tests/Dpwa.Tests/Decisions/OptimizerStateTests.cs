namespace Dpwa.Tests.Decisions;

/// <summary>The optimizer is the user's. Its state crosses only where that helps, and stays one that it could have produced.</summary>
public class OptimizerStateTests
{
    [Theory]
    [InlineData(false, true, false)]
    [InlineData(true, true, true)]
    [InlineData(true, false, false)]
    public void It_crosses_only_with_non_IID_data_and_the_switch_on(bool byLabel, bool isOn, bool crosses)
    {
        using var training = new Scenario(4)
        {
            UsesAdam = true,
            ByLabel = byLabel,
            Options = new() { Policies = new() { AverageOptimizerState = isOn } },
        };
        training.Train(200);
        ParameterLayout layout = training[0].Layout;
        Assert.Equal(layout.Range(crosses).Length, training[0].Results.Max(result => result.Bytes));
        Assert.Equal(crosses, training[0].Decisions.AveragesOptimizerState);
        Assert.Equal(crosses ? 1 : 0, training[0].Said("starts averaging the optimizer's state").Length);
    }

    /// <summary>A difference that was added to a fresh first moment, beside a second moment of 0, once sent weights to thousands.</summary>
    [Theory]
    [InlineData(0.0005)]
    [InlineData(0.03)]
    public void A_reset_of_the_optimizer_does_no_harm(double latency)
    {
        using var training = new Scenario(4) { UsesAdam = true, ByLabel = true, Network = new() { Latency = latency } };
        training.Train(500, worker =>
        {
            Assert.InRange(worker.Weights.Max(Math.Abs), 0, 2);
            Assert.True(worker.Optimizer is null || (worker.Optimizer[1].Min() >= 0 && float.IsInteger(worker.Optimizer[2][0])));
            if (worker.Step % 100 == 7 * worker.Index)
                worker.Optimizer = null;
        });
        Assert.NotEmpty(training.Said("starts averaging the optimizer's state"));
        Assert.InRange(training.WorstAccuracy, 0.6, 1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_late_worker_copies_it_only_with_non_IID_data_with_its_step_count_and_never_creates_it(bool byLabel)
    {
        using var training = new Scenario(4) { UsesAdam = true, ByLabel = byLabel };
        training.Train(200, only: [0, 1]);
        training[3].Optimizer = [new float[SmallNet.Length], new float[SmallNet.Length], [0]];
        foreach (Trainee late in training.Workers[2..])
        {
            training.Connect(late);
            Assert.True(late.Dpwa.Bootstrap().HasModel);
        }

        Assert.Null(training[2].Optimizer);
        Assert.Equal(byLabel ? 200 : 0, training[3].Optimizer![2][0], tolerance: 2);
        Assert.Equal(byLabel, training[3].Optimizer![1].Any(moment => moment > 0));
    }

    /// <summary>Adam limits the step after a gradient that is much too large, but remembers it for thousands of steps.</summary>
    [Fact]
    public void Second_moments_that_explode_do_not_stall_the_peers_and_recover()
    {
        using var training = new Scenario(4) { UsesAdam = true, ByLabel = true };
        training.Train(200);
        float usual = training[1].Optimizer![1].Sum();
        training.Train(100, worker => worker.LossScale = worker is { Index: 0, Step: 200 } ? 1e4 : 1);
        Assert.All(training.Workers, worker => Assert.InRange(worker.Optimizer![1].Sum(), usual / 2, 5 * usual));
    }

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
    public void An_optimizer_that_overwrites_the_model_with_its_own_copy_is_named_once(ElementType type)
    {
        using var training = new Scenario(2) { UsesAdam = true, ByLabel = true, Type = type };
        float[][] masters = [.. training.Workers.Select(worker => worker.Weights)];
        training.Train(300, worker =>
        {
            (worker.Weights, worker.Rate) = (masters[worker.Index], 0.003);
            worker.Learn();
            (masters[worker.Index], worker.Rate) = (worker.Weights, 0);
        });
        Assert.All(training.Workers, worker => Assert.Single(worker.Said("each step undoes the averaging")));
    }
}
