using Dpwa.TorchSharp.Binding;
using Dpwa.TorchSharp.Tests.Support;
using Dpwa.Training;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Tests.Binding;

public sealed class SlopeTests
{
    [Theory]
    [InlineData(1000, 1000, true)]
    [InlineData(1 << 20, 61_681, false)]
    public void The_slope_is_the_gradient_times_an_earlier_displacement_on_a_bounded_sample(int weights, int sampled, bool hasUnused)
    {
        using DisposeScope scope = NewDisposeScope();
        Parameter trained = nn.Parameter(zeros(weights));
        Parameter unused = nn.Parameter(zeros(3));
        using var probe = new SlopeProbe(optim.Adam(hasUnused ? [trained, unused] : [trained]));
        (2 * trained).sum().backward();

        for (int step = 0; step <= Slope.Lag; step++)
        {
            probe.Measure();
            Assert.Equal(double.NaN, probe.Take().Value);
            using (no_grad())
                (_, _) = (trained.sub_(1 + step), unused.sub_(1));
        }

        probe.Measure();

        Assert.Equal(new Slope(-2 * sampled), probe.Take());
    }

    [Fact]
    public void A_late_slope_comes_with_the_next_step_and_leaves_out_tiny_tensors()
    {
        using DisposeScope scope = NewDisposeScope();
        Parameter large = nn.Parameter(zeros(1 << 20));
        Parameter tiny = nn.Parameter(zeros(3));
        using var probe = new SlopeProbe(optim.Adam([large, tiny]));
        (large.sum() + tiny.sum()).backward();

        for (int step = 0; step <= Slope.Lag + 1; step++)
        {
            probe.Measure();
            Assert.Equal(double.NaN, probe.Take(isLate: true).Value);
            using (no_grad())
                (_, _) = (large.sub_(1), tiny.sub_(1));
        }

        Assert.Equal(-61_681, probe.Take(isLate: true).Value);
    }

    [Fact]
    public void A_rise_of_the_schedule_drops_the_boost_in_that_very_step()
    {
        using DisposeScope scope = NewDisposeScope();
        Parameter weight = nn.Parameter(zeros(1));
        Adam optimizer = optim.Adam([weight]);
        using var step = new ScaledStep([optimizer], isScaled: true, measuresSlope: true);
        OptimizerScale scale = OptimizerScale.None with { LearningRate = 6, Boost = 3, NeedsSlope = true };
        weight.sum().backward();

        (double, bool)[] steps = [.. new[] { 1, 0.5, 0.6, 0.6 }.Select(FactorAt)];

        Assert.Equal([(6, false), (2, true), (6, false)], steps[1..]);

        (double, bool) FactorAt(double rate)
        {
            double before = weight.item<float>();
            optimizer.ParamGroups.First().LearningRate = rate;
            step.Step(optimizer, scale);
            return (Math.Round((before - weight.item<float>()) / rate), step.TakeSlope()!.Value.HasScheduleRisen);
        }
    }

    [Fact]
    public void A_training_with_a_cautious_rate_raises_its_factor_to_the_limit()
    {
        using var run = new JoinedRun(2) { Method = "sparse", Scheduler = _ => null, Optimizer = weights => optim.Adam(weights, 1e-4) };
        run.Start(0);
        run.Start(1);

        run.Run();

        Assert.All(run.Seen.Ends, end => Assert.Equal(2.5, end.Summary.LearningRateFactor!.Value, tolerance: 1e-6));
    }
}
