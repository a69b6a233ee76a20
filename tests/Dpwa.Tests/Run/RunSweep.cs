using System.Globalization;

namespace Dpwa.Tests.Run;

/// <summary>Runs many seeds of a <see cref="RunScenario"/>.</summary>
internal static class RunSweep
{
    /// <summary>Returns what is wrong with the first seed that fails; null if all are right.</summary>
    public static string? FirstFailure(string scenario, int first, int seeds) =>
        Enumerable.Range(first, seeds).Select(seed => Run(scenario, seed, 1).Failure).FirstOrDefault(failure => failure is not null);

    /// <summary>Returns what is wrong with every seed that fails, or null, and the mean figures as a line of a table.</summary>
    public static (string? Failure, string Figures) Run(string scenario, int first, int seeds)
    {
        List<(double Twice, double Lost, bool WasCutOff, bool HasTwoSavers)> runs = [];
        string? failure = null;
        for (int seed = first; seed < first + seeds; seed++)
        {
            using var run = new SimulatedRun(RunScenario.All[scenario], seed);
            string[] broken;
            try
            {
                run.Run();
                broken = [.. RunChecker.Check(run)];
            }
            catch (Exception e)
            {
                broken = [e.ToString()];
            }

            if (broken.Length > 0)
                failure += $"\nSeed {seed} of '{scenario}' with {run.Method} ({string.Join("; ", run.History)}): "
                    + string.Join('\n', broken);
            if (run.Saves.Count > 0)
                runs.Add(FiguresOf(run));
        }

        return (failure?.TrimStart(), runs.Count == 0 ? "" : string.Create(
            CultureInfo.InvariantCulture,
            $"{scenario,-26}{runs.Count,5} runs, read twice {runs.Average(run => run.Twice),6:P1}, lost "
            + $"{runs.Average(run => run.Lost),6:P2} (at most {runs.Max(run => run.Lost),6:P1}), cut off "
            + $"{runs.Count(run => run.WasCutOff),3}, "
            + $"two savers {runs.Count(run => run.HasTwoSavers),3} ({runs.Count(run => run.HasTwoSavers && !run.WasCutOff)} connected)"));
    }

    private static (double, double, bool, bool) FiguresOf(SimulatedRun run)
    {
        Save save = run.SaveInFile;
        double planned = Math.Max(1, save.Summary.PlannedSamples), read = run.Workers.Sum(worker => worker.Samples);
        return ((read - save.Summary.SamplesRead) / planned, new MissingSamples(run, save).Share, run.WasCutOff, run.Saves.Count > 1);
    }
}
