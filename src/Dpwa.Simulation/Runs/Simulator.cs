using System.Globalization;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>Runs simulations on the calling thread. The results depend only on the settings.</summary>
internal static class Simulator
{
    // The model of a worker, two snapshots of it, and the parameters that it receives.
    private const int CopiesOfModel = 4;

    /// <summary>Runs all repetitions.</summary>
    /// <exception cref="SimulationException">The settings are invalid.</exception>
    /// <exception cref="DpwaConfigurationException">The options are invalid.</exception>
    /// <exception cref="SimulationDivergedException">The training has diverged.</exception>
    public static SimulationResult Run(SimulationSettings settings, CancellationToken ct = default)
    {
        Check(settings);
        var runs = new List<SimulationRun>();
        for (int repetition = 0; repetition < settings.Repeat; repetition++)
        {
            int seed = (int)(NormalStream.Key(settings.Seed, repetition) >> 33);
            runs.Add(settings.AllReduce ? new AllReduceRun(settings, seed).Run(ct) : new GossipRun(settings, seed).Run(ct));
        }

        return new(runs);
    }

    /// <summary>Validates the settings before anything runs.</summary>
    /// <exception cref="SimulationException">The settings are invalid.</exception>
    /// <exception cref="DpwaConfigurationException">The options are invalid.</exception>
    public static void Check(SimulationSettings settings)
    {
        settings.Options.Validate();
        int workers = settings.Options.Workers.Count;
        CheckMemory(workers, settings.Problem);
        if (settings is { AllReduce: false, Problem.Kind: ProblemKind.Consensus, Options.Method: GossipMethods.Sparse })
            throw new SimulationException(
                "The method sparse cannot solve the consensus problem, because it needs workers that start from the same model. "
                    + "Choose another problem or method.");
        if (settings.Stragglers is { } slow && slow.Count > workers)
            throw new SimulationException($"Cannot simulate {slow.Count} stragglers with only {workers} workers.");
        NetworkPartition? wrong =
            settings.Network.Partitions.FirstOrDefault(p => p.First < 0 || p.Last < p.First || p.Last >= workers || p.To <= p.From);
        if (wrong is not null)
            throw new SimulationException(
                $"A partition cannot cut off workers {wrong.First + 1} to {wrong.Last + 1} of {workers} (the first is 1) from "
                    + $"{wrong.From.TotalSeconds} s to {wrong.To.TotalSeconds} s.");
    }

    private static void CheckMemory(int workers, ProblemSettings problem)
    {
        (long parameters, long data) = problem.Sizes(workers);
        long bytes = checked((workers * parameters * CopiesOfModel + data) * sizeof(float));
        long there = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;
        if (bytes <= there && workers * parameters <= Array.MaxLength && data <= Array.MaxLength)
            return;
        string samples = data > 0 ? $" and {data} values of synthetic samples" : "";
        throw new SimulationException(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{workers} workers with {parameters} parameters each{samples} need {bytes / 1e9:0.#} GB of memory. This machine has "
                    + $"{there / 1e9:0.#} GB, and the maximum is {Array.MaxLength} parameters or sample values in total."));
    }
}
