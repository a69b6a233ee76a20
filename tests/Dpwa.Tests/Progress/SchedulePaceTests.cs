using Dpwa.Progress;

namespace Dpwa.Tests.Progress;

/// <summary>A scheduler's pace is stated or follows from its length, but is never guessed.</summary>
public sealed class SchedulePaceTests
{
    /// <summary>Ten epochs of 100 steps for each of four workers, with three batches in a step.</summary>
    private static readonly PlanLength Run = new(Steps: 1000, Epochs: 10, Stretch: 4, Accumulation: 3);

    [Theory]
    [InlineData(null, 10, true, 1)]
    [InlineData(null, 9, true, 1)]
    [InlineData(null, 4000, false, 4)]
    [InlineData(null, 3900, false, 4)]
    [InlineData(null, 1000, false, 1)]
    [InlineData(null, 12_000, false, 12)]
    [InlineData(SchedulerInterval.Step, 0, false, 4)]
    [InlineData(SchedulerInterval.Step, 10, false, 4)]
    [InlineData(SchedulerInterval.Step, 1000, false, 1)]
    [InlineData(SchedulerInterval.Batch, 0, false, 12)]
    [InlineData(SchedulerInterval.Epoch, 4000, true, 1)]
    public void An_interval_or_a_fitting_length_sets_the_pace(SchedulerInterval? interval, double declared, bool isByEpoch, double rate) =>
        Assert.Equal(new SchedulePace(isByEpoch, rate), SchedulePace.Of(interval, declared, Run));

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    [InlineData(100)]
    [InlineData(2000)]
    public void Any_other_schedule_length_is_ambiguous(double declared) => Assert.Null(SchedulePace.Of(null, declared, Run));
}
