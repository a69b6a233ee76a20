using Dpwa.Hosting;

namespace Dpwa.Tests.Hosting;

public sealed class TrialStepsTests
{
    private readonly TrialSteps _steps = new();
    private TimeSpan _now;

    [Fact]
    public void Neither_the_warm_up_nor_an_evaluation_changes_the_step()
    {
        Take(60, 20, 5, 1, 9, 1, 1);

        Assert.Equal(TimeSpan.FromSeconds(1), _steps.Duration);
        Assert.Equal(TimeSpan.FromSeconds(15), _steps.TimeWhenWarm);
        Assert.False(_steps.AreEnough);
    }

    [Theory]
    [InlineData(0.1, 15)]
    [InlineData(5, 9)]
    [InlineData(100, TrialSteps.Required)]
    public void Slow_steps_end_the_trial_earlier(double seconds, int expected)
    {
        while (!_steps.AreEnough)
            Take(seconds);

        Assert.Equal(expected, _steps.Count);
    }

    [Fact]
    public void The_waits_for_a_loader_that_delivers_in_bursts_belong_to_the_step()
    {
        while (!_steps.AreEnough)
            Take(_steps.Count % 8 == 0 ? 1.46 : 0.02);

        Assert.Equal(0.2, _steps.Duration!.Value.TotalSeconds, tolerance: 0.01);
    }

    [Fact]
    public void Evaluations_that_the_program_announces_are_no_part_of_the_steps_however_frequent()
    {
        while (!_steps.AreEnough)
        {
            _steps.SetEvaluating(true, _now);
            _now += TimeSpan.FromSeconds(_steps.Count == 1 ? 7 : 5);
            _steps.SetEvaluating(false, _now);
            Take(1);
        }

        Assert.Equal(TimeSpan.FromSeconds(1), _steps.Duration);
        Assert.Equal(TimeSpan.FromSeconds(7), _steps.LongestEvaluation);
        Assert.Equal(_now, _steps.TimeWhenWarm);
    }

    [Fact]
    public void Too_few_steps_give_no_result()
    {
        Take(1, 1, 1, 1, 1);

        Assert.Null(_steps.Duration);
    }

    [Fact]
    public void A_step_with_a_part_of_the_batch_stands_for_a_whole_one()
    {
        for (int step = 1; step <= TrialSteps.Required; step++)
            _steps.Add(TimeSpan.FromSeconds(step), shareOfBatch: 0.25);

        Assert.Equal(TimeSpan.FromSeconds(4), _steps.Duration);
    }

    private void Take(params double[] durations)
    {
        foreach (double seconds in durations)
        {
            _now += TimeSpan.FromSeconds(seconds);
            _steps.Add(_now, shareOfBatch: 1);
        }
    }
}
