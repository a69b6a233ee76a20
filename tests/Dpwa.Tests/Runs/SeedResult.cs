using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace Dpwa.Tests.Runs;

/// <summary>The outcome of one seed of a <see cref="RunScenario"/>.</summary>
/// <param name="Scenario">The name of the scenario.</param>
/// <param name="Seed">The seed.</param>
internal sealed record SeedResult(string Scenario, int Seed)
{
    /// <summary>What the <see cref="RunChecker"/> has found; null if the run has kept all promises.</summary>
    public string? Failure { get; init; }

    /// <summary>The number of models that were saved. Without one, the other figures are 0.</summary>
    public int Savers { get; init; }

    /// <summary>A hash of the weights of all those models.</summary>
    public string WeightsHash { get; init; } = "";

    /// <summary>The samples that were read more than once, as a share of the plan; 0 without a plan.</summary>
    public double RepeatedShare { get; init; }

    /// <inheritdoc cref="MissingSamples.Share"/>
    public double MissingShare { get; init; }

    /// <summary>The summary's estimate of that share.</summary>
    public double EstimatedShare { get; init; }

    /// <summary>The number of models that workers have copied.</summary>
    public int Copies { get; init; }

    /// <inheritdoc cref="SimulatedRun.WasCutOff"/>
    public bool WasCutOff { get; init; }

    /// <summary>Simulates a run, and checks it.</summary>
    public static SeedResult Of(string scenario, int seed)
    {
        using var run = new SimulatedRun(RunScenario.All[scenario], seed);
        var result = new SeedResult(scenario, seed);
        if (BrokenPromises(run) is [_, ..] broken)
        {
            string where = $"Seed {seed} of '{scenario}' with {run.Method} at {1000 * run.Ping:0} ms ({string.Join("; ", run.History)})";
            result = result with { Failure = $"{where}: {string.Join('\n', broken)}" };
        }

        if (run.Saves.Count == 0)
            return result;

        Save save = run.SaveInFile;
        long repeated = run.Workers.Sum(worker => worker.Samples) - save.Summary.SamplesRead;
        float[] weights = [.. run.Saves.SelectMany(each => each.Weights)];
        return result with
        {
            Savers = run.Saves.Count,
            WeightsHash = Convert.ToHexStringLower(SHA256.HashData(MemoryMarshal.AsBytes(weights.AsSpan())))[..16],
            RepeatedShare = run.Scenario.HasPlan ? (double)repeated / Math.Max(1, save.Summary.PlannedSamples) : 0,
            MissingShare = new MissingSamples(run, save).Share,
            EstimatedShare = save.Summary.MissingShare,
            Copies = run.Workers.Sum(RunChecker.CopiesOf),
            WasCutOff = run.WasCutOff,
        };
    }

    private static string[] BrokenPromises(SimulatedRun run)
    {
        try
        {
            run.Run();
            return [.. RunChecker.Check(run)];
        }
        catch (Exception e)
        {
            return [e.ToString()];
        }
    }
}
