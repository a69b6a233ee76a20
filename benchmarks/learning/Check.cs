namespace Dpwa.Benchmarks.Learning;

/// <summary>A short version for CI, with synthetic images.</summary>
internal static class Check
{
    // The limit is an all-reduce that loses only what the slow worker does not compute. The worst of four models is later
    // than their mean.
    private const double MaxRatio = 2;

    private const double Target = 0.9;
    private const int MaxSteps = 500;

    /// <summary>Compares gossip averaging, with a slow worker, to an all-reduce. Returns the exit code.</summary>
    public static int Run()
    {
        var problem = Problem.Load(directory: null);
        var slow = new Trial(Workers: 4) { Slowdown = 10 };
        double[] ratios = [.. Enumerable.Range(1, 3).AsParallel().Select(seed => Ratio(slow with { Seed = seed })).Order()];
        Console.WriteLine(
            $"With one of four workers 10 x slower, all models reach {Target:0 %} after {ratios[0]:0.00}, {ratios[1]:0.00} and "
                + $"{ratios[2]:0.00} times as many steps as the limit. The median may be {MaxRatio}.");
        return ratios[1] <= MaxRatio ? 0 : 1;

        double Ratio(Trial trial) => Steps(trial) * trial.MeanSpeed / Steps(trial.AsAllReduce);

        double Steps(Trial trial) => trial.StepsTo(Target, problem, MaxSteps) ?? double.PositiveInfinity;
    }
}
