using Dpwa.Run.Progress;

namespace Dpwa.Tests.Run.Progress;

/// <summary>The rule alone, for four workers with Adam, whose factor is 2 without a trend.</summary>
public class SlowStartTests
{
    [Theory]
    [InlineData(320, 1)]
    [InlineData(3200, 1)]
    [InlineData(3200, 10)]
    public void Pure_noise_rarely_moves_the_factor_even_if_the_program_repeats_its_losses(int steps, int repeats)
    {
        double[] factors = [.. Enumerable.Range(0, 500).Select(seed => FinalFactor(_ => 1, noise: 1, steps, seed, repeats))];

        Assert.InRange(factors.Count(factor => factor < 2), 0, 15);
        Assert.InRange(factors.Count(factor => factor > 2), 0, 50);
    }

    [Fact]
    public void A_steady_fall_reaches_the_ceiling() => Assert.Equal(4, FinalFactor(progress => 4 - 3 * progress));

    [Fact]
    public void In_a_short_run_a_fall_that_hides_in_the_noise_mostly_reaches_the_ceiling_too() =>
        Assert.InRange(Enumerable.Range(0, 100).Count(seed => FinalFactor(at => 1.4 - 0.3 * at, noise: 0.24, 600, seed) == 4), 75, 100);

    [Fact]
    public void A_steep_fall_that_stalls_ends_the_rise() =>
        Assert.Equal(2, FinalFactor(progress => 4 - 3 * progress + 30 * Math.Max(0, 0.04 - progress)));

    [Fact]
    public void A_fall_that_stops_early_withdraws_the_rises() => Assert.Equal(2, FinalFactor(progress => 4 - 3 * Math.Min(progress, 0.1)));

    [Fact]
    public void A_loss_that_keeps_rising_takes_the_factor_back_to_1() => Assert.Equal(1, FinalFactor(progress => 1 + progress));

    [Fact]
    public void A_slight_but_significant_rise_keeps_the_usual_factor() => Assert.Equal(2, FinalFactor(progress => 100 + progress));

    [Fact]
    public void A_single_bad_batch_changes_nothing() =>
        Assert.Equal(4, FinalFactor(progress => progress == 0.75 ? 1000 : 4 - 3 * progress));

    private static double FinalFactor(Func<double, double> loss, double noise = 0.1, int steps = 3200, int seed = 1, int repeats = 1)
    {
        var random = new Random(seed);
        var rule = new SlowStart { MayTry = true };
        LossNoise[] workers = [new(), new(), new(), new()];
        double[] losses = new double[workers.Length];
        (FactorState state, Tally totals) = (default, default);
        for (int step = 0; step < steps; step++)
        {
            double progress = (double)step / steps;
            state = rule.Next(state, progress, totals, workers.Length, usual: 1 + Math.Clamp((progress - 0.1) / 0.2, 0, 1), ceiling: 4);
            if (step / 4 % repeats == 0)
                losses[step % 4] = loss(progress) + noise * random.NextDouble();
            totals += workers[step % 4].Add(losses[step % 4]);
        }

        return state.Factor(usual: 2, ceiling: 4);
    }
}
