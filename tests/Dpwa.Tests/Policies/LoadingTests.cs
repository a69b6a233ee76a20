using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Policies;

/// <summary>Reading changes nothing, and loading is no step.</summary>
public sealed class LoadingTests
{
    [Fact]
    public void Saving_a_checkpoint_neither_changes_nor_publishes_the_model()
    {
        using var training = new Scenario(2);
        training.Train(100);
        (float[] own, double before) = (training[0].Weights, training.WorstAccuracy);

        // The program swaps in other weights, such as a moving average, while its peer trains on.
        float[] swapped = training[0].Weights = [.. own.Select(weight => -weight / 2)];
        training.Train(10, only: [1]);
        string path = Path.GetTempFileName();
        DpwaCheckpoint.Save(path, training[0].Dpwa);
        File.Delete(path);
        Assert.Equal(swapped, training[0].Weights);
        training.Train(10, only: [1]);
        training[0].Weights = own;
        training.Train(1);
        Assert.InRange(training.WorstAccuracy, before - 0.02, 1);
    }

    [Theory]
    [InlineData(ElementType.Float32, true)]
    [InlineData(ElementType.BFloat16, true)]
    [InlineData(ElementType.Float32, false)]
    public void Workers_that_roll_back_some_steps_apart_end_with_their_checkpoint(ElementType type, bool isolates)
    {
        using var training = new Scenario(4) { Type = type, Options = new() { Policies = new() { LoadIsolation = isolates } } };
        training.Train(100);
        training.Train(20, worker => worker.Rate = 0);
        float[] checkpoint = training[0].Weights;
        training.Train(60, worker => (worker.Rate, worker.LossScale) = (0.008, -1));
        double spoiled = Distance(training[0].Weights, checkpoint);
        training.Train(80, worker =>
        {
            worker.Rate = 0;
            if (worker.Step != 180 + 6 * worker.Index)
                return;
            worker.Weights = checkpoint;
            worker.Dpwa.WeightsLoaded();
        });
        training.Merge();

        // The collector weights the third model by 1/3, which rounds.
        Assert.InRange(Distance(training[0].Weights, checkpoint) / spoiled, isolates ? 0 : 0.1, isolates ? 1e-6 : 1);
        Assert.Empty(training.Warnings);
    }

    [Fact]
    public void A_worker_that_loads_alone_is_isolated_for_50_steps_and_then_warns_and_averages()
    {
        using var training = new Scenario(3);
        training.Train(100);
        float[] loaded = training[0].Weights = [.. training[0].Weights.Select(weight => 0.7f * weight)];
        training[0].Dpwa.WeightsLoaded();
        training.Train(49, worker => worker.Rate = 0);
        Assert.Equal(loaded, training[0].Weights);
        Assert.True(training[0].Decisions.IsIsolated);

        training.Train(30);
        Assert.False(training[0].Decisions.IsIsolated);
        Assert.Equal(training[1].Weights[0], training[0].Weights[0], 1e-4);
        Assert.Single(training.Warnings).AssertIs(nameof(LogMessages.LoadedAlone));
    }

    /// <summary>A program may load weights to apply a constraint, or to swap them back after a validation.</summary>
    [Fact]
    public void A_load_that_barely_changes_the_weights_causes_no_isolation()
    {
        using var training = new Scenario(4) { ByLabel = true };
        training.Train(20);
        training.Train(200, worker =>
        {
            worker.Weights = [.. worker.Weights.Select(weight => Math.Clamp(weight, -0.6f, 0.6f))];
            worker.Dpwa.WeightsLoaded();
        });
        Assert.Empty(training.Logged(nameof(LogMessages.Isolated)));
        Assert.InRange(training.WorstAccuracy, 0.6, 1);
    }

    [Fact]
    public void The_final_merge_warns_if_only_one_worker_has_loaded()
    {
        using var training = new Scenario(3);
        training.Train(100);
        training[1].Weights = [.. training[1].Weights.Select(weight => 0.8f * weight)];
        training[1].Dpwa.WeightsLoaded();
        training.Merge();
        Assert.NotEmpty(training.Logged(nameof(LogMessages.MergeMixesLoaded), ("Workers", "w2")));
    }

    /// <summary>The exchange of the last step carries weights from before the constraint, and must not reach the merged model.</summary>
    [Theory]
    [InlineData(2)]
    [InlineData(5)]
    public void The_final_merge_keeps_a_mask_that_was_applied_after_the_last_step(int workers)
    {
        using var training = new Scenario(workers);
        training.Train(100, Mask);
        foreach (ScenarioWorker worker in training.Workers)
        {
            worker.Dpwa.UpdateSend(1);
            Mask(worker);
            training.Cluster.Run(Scenario.StepTime / 10);
            worker.Dpwa.Worker.Merge(timeout: 10 * Scenario.StepTime, limit: TimeSpan.Zero);
        }

        training.Merge();
        Assert.Equal([0f], training.Workers.SelectMany(worker => worker.Weights.Where((_, i) => i % 2 == 0)).Distinct());

        static void Mask(ScenarioWorker worker) => worker.Weights = [.. worker.Weights.Select((weight, i) => i % 2 == 0 ? 0 : weight)];
    }

    private static double Distance(float[] one, float[] other) => Math.Sqrt(one.Zip(other, (a, b) => (a - b) * (a - b)).Sum());
}
