namespace Dpwa.Tests.Decisions;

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
                Assert.Equal(byLabel ? 1 : 0, worker.Said("the data seem to be non-IID").Length);
                Assert.Equal(byLabel, worker.Results[^1].Waited > TimeSpan.Zero);
            });
        }
    }

    [Fact]
    public void Calls_that_only_accumulate_gradients_do_not_hide_them()
    {
        using var training = new Scenario(4) { ByLabel = true };
        training.Train(600, worker => worker.Rate = worker.Step % 8 == 7 ? 0.02 : 0);
        Assert.All(training.Workers, worker => Assert.True(worker.Decisions.IsNonIid));
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public void The_trainer_never_waits_if_a_switch_is_off(bool detects, bool waits)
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

    [Theory]
    [InlineData(ElementType.Float32, true)]
    [InlineData(ElementType.BFloat16, true)]
    [InlineData(ElementType.Float32, false)]
    public void A_straggler_keeps_smaller_batches_only_if_they_make_it_faster(ElementType type, bool areFaster)
    {
        using var training = new Scenario(4) { ByLabel = true, Type = type };
        training[0].Slowdown = 4;
        training.Train(600, worker =>
        {
            int size = worker.Dpwa.BatchSize(32);
            worker.Slowdown = worker.Index > 0 ? 1 : areFaster ? 4.0 * size / 32 : 4;
        });
        Assert.Equal([areFaster ? 9 : null, null, null, null], training.Workers.Select(worker => worker.Decisions.SmallerBatch));
        Assert.Single(training[0].Said("starts taking smaller batches"));
    }
}
