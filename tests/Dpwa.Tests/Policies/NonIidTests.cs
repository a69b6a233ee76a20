using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Policies;

/// <summary>Tests the detection of non-IID data, and what follows from it.</summary>
public class NonIidTests
{
    [Theory]
    [MemberData(nameof(Scenario.Types), MemberType = typeof(Scenario))]
    public void Non_IID_data_are_detected_in_every_element_type_and_IID_data_are_not(ElementType type)
    {
        foreach (bool byLabel in new[] { true, false })
        {
            using var training = new Scenario(4) { Type = type, ByLabel = byLabel };
            training.Train(200);
            Assert.All(training.Workers, worker =>
            {
                Assert.Equal((byLabel, byLabel), (worker.Decisions.IsNonIid, worker.Decisions.WaitsForExchanges));
                // The findings alternate, and the first one is that the data are non-IID.
                Assert.Equal(byLabel ? 1 : 0, worker.Logs.Of(nameof(LogMessages.DataDistribution)).Length);
                Assert.Equal(byLabel, worker.Results[^1].Waited > TimeSpan.Zero);
            });
        }
    }

    [Theory]
    [InlineData(2, 1, true)]
    [InlineData(2, 1.5, false)]
    [InlineData(2, 3, true)]
    [InlineData(2, 10, false)]
    [InlineData(4, 3, false)]
    [InlineData(8, 10, true)]
    public void IID_data_are_never_suspected_whatever_the_speed_of_a_worker(int workers, double slowdown, bool usesAdam) =>
        AssertNoSuspicion(workers, usesAdam, worker => worker.Slowdown = slowdown);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_smaller_learning_rate_is_not_mistaken_for_non_IID_data(bool usesAdam) =>
        AssertNoSuspicion(2, usesAdam, worker => worker.Rate /= 5);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_larger_batch_is_not_mistaken_for_non_IID_data(bool usesAdam) =>
        AssertNoSuspicion(2, usesAdam, worker => worker.BatchSize *= 8);

    [Theory]
    [Slow]
    [InlineData(2, 3, true)]
    [InlineData(2, 10, true)]
    [InlineData(2, 20, true)]
    [InlineData(4, 10, false)]
    [InlineData(8, 3, false)]
    public void Non_IID_data_are_detected_with_a_straggler(int workers, double slowdown, bool usesAdam)
    {
        using var training = new Scenario(workers) { ByLabel = true, UsesAdam = usesAdam, Seed = workers };
        training[0].Slowdown = slowdown;
        training.Train((int)(300 + 40 * slowdown));
        Assert.All(training.Workers, worker => Assert.True(worker.Decisions.IsNonIid));
    }

    [Fact]
    public void Gradient_accumulation_does_not_hide_non_IID_data()
    {
        using var training = new Scenario(4) { ByLabel = true };
        training.Train(600, worker => worker.Rate = worker.Step % 8 == 7 ? 0.02 : 0);
        Assert.All(training.Workers, worker => Assert.True(worker.Decisions.IsNonIid));
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public void The_trainer_never_waits_if_waiting_is_disabled(bool detects, bool waits)
    {
        using var training = new Scenario(4)
        {
            ByLabel = true,
            Options = new() { Policies = new() { NonIidDetection = detects, WaitForExchange = waits } },
        };
        training.Train(200);
        Assert.Equal((detects, false), (training[0].Decisions.IsNonIid, training[0].Decisions.WaitsForExchanges));
        Assert.All(training[0].Results, result => Assert.Equal(TimeSpan.Zero, result.Waited));
    }

    /// <summary>Trains on IID data with a change to the first worker. A small learning rate prolongs the steady descent.</summary>
    private static void AssertNoSuspicion(int workers, bool usesAdam, Action<ScenarioWorker> change)
    {
        using var training = new Scenario(workers) { UsesAdam = usesAdam, Seed = workers };
        foreach (ScenarioWorker worker in training.Workers)
            worker.Rate /= 10;
        change(training[0]);
        training.Train(600);
        Assert.Empty(training.Logged(nameof(LogMessages.DataDistribution)));
        Assert.Empty(training.Logged(nameof(LogMessages.BatchNormWithOwnData)));
    }
}
