using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>A training ends with its final merge, not when a connection is closed.</summary>
public class TrainingEndTests
{
    [Fact]
    public void A_worker_that_retries_in_the_same_process_rejoins_and_says_so()
    {
        using var training = new Scenario(2);
        training.Train(50);
        training[1].Dpwa.Dispose();
        training[1].Initialize(training.Seed);
        training.Connect(training[1]);
        training.Train(50);
        Assert.Equal(49, training[1].Count(UpdateOutcome.Averaged, from: 51));
        Assert.Single(training[1].Logs.Of(nameof(LogMessages.Rejoined)));
        Assert.All(training.Merge(), merge => Assert.Equal(1, merge.Merged));
    }

    [Fact]
    public void Workers_that_retry_in_a_later_training_stay_in_it_even_if_they_meet_each_other_first()
    {
        using var training = new Scenario(3) { Network = Scenario.Partition(2, 2, from: 60, to: 100) };
        training.Train(20);
        training.Merge();
        Reconnect(training.Workers);
        training.Train(45);
        Reconnect(training.Workers[..2]);
        training.Train(100);
        Assert.All(training.Merge(), merge => Assert.Equal(2, merge.Merged));

        void Reconnect(ScenarioWorker[] workers)
        {
            Array.ForEach(workers, worker => worker.Dpwa.Dispose());
            Array.ForEach(workers, worker => training.Connect(worker));
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Nobody_copies_from_a_training_that_has_ended(bool isNewProcess)
    {
        using var training = new Scenario(2);
        training.Train(50);
        training.Merge();
        training[1].Dpwa.Dispose();
        if (isNewProcess)
            training.Cluster.Kill(1);
        training[1].Initialize(seed: 7);
        float[] merged = training[0].Weights, fresh = training[1].Weights;
        training.Connect(training[1]);
        training.Train(20, worker => worker.Rate = 0, only: [1]);
        Assert.Equal(fresh, training[1].Weights);
        Assert.Equal(merged, training[0].Weights);
    }

    [Fact]
    public void The_next_training_of_a_sweep_does_not_mix_with_a_peer_that_is_still_in_the_last_one()
    {
        using var training = new Scenario(2);
        training.Train(50);
        Assert.Equal(["w1"], training.Merge(only: [1])[0].Missing);
        training[1].Dpwa.Dispose();
        training[1].Initialize(seed: 7);
        float[] fresh = training[1].Weights;
        training.Connect(training[1]);
        training.Train(20, worker => worker.Rate = 0);
        Assert.Equal(fresh, training[1].Weights);

        training.Merge(only: [0]);
        training[0].Dpwa.Dispose();
        training.Connect(training[0]);
        training.Train(5);
        Assert.Equal(fresh, training[0].Weights);
    }
}
