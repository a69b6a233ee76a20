using System.Globalization;

namespace Dpwa.Tests.Run;

/// <summary>Runs many seeds of a <see cref="RunScenario"/>.</summary>
internal static class RunSweep
{
    /// <summary>Returns what is wrong with the first seed that fails; null if all are right.</summary>
    public static string? FirstFailure(string scenario, int first, int seeds) => Run(scenario, first, seeds).Failure;

    /// <summary>Runs seeds until one fails. Returns its failure, and the mean figures of those before as a line of a table.</summary>
    public static (string? Failure, string Figures) Run(string scenario, int first, int seeds)
    {
        List<(double Twice, double Lost, bool WasCutOff, bool HasTwoSavers)> runs = [];
        string? failure = null;
        for (int seed = first; seed < first + seeds && failure is null; seed++)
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
                failure = $"Seed {seed} of '{scenario}' with {run.Method} ({string.Join("; ", run.History)}): {string.Join('\n', broken)}";
            else if (run.Saves.Count > 0)
                runs.Add(FiguresOf(run));
        }

        return (failure, runs.Count == 0 ? "" : string.Create(
            CultureInfo.InvariantCulture,
            $"{scenario,-19}{runs.Count,5} runs, read twice {runs.Average(run => run.Twice),6:P1}, lost "
            + $"{runs.Average(run => run.Lost),6:P2} (at most {runs.Max(run => run.Lost),6:P1}), cut off "
            + $"{runs.Count(run => run.WasCutOff),3}, "
            + $"two savers {runs.Count(run => run.HasTwoSavers),3} ({runs.Count(run => run.HasTwoSavers && !run.WasCutOff)} connected)"));
    }

    private static (double, double, bool, bool) FiguresOf(SimulatedRun run)
    {
        Save save = run.Saves.MaxBy(save => save.Seal)!;
        double planned = Math.Max(1, save.Summary.PlannedSamples), read = run.Workers.Sum(worker => worker.Samples);
        return ((read - save.Summary.SamplesRead) / planned, RunChecker.LostIn(save) / planned, run.WasCutOff, run.Saves.Count > 1);
    }
}
