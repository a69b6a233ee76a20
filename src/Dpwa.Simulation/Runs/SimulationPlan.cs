using System.Diagnostics;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>One of the simulations to compare.</summary>
/// <param name="Method">The gossip method, or <see cref="SimulationPlan.AllReduce"/>.</param>
/// <param name="Topology">The topology, as in a configuration; <c>all</c> for the baseline.</param>
/// <param name="Settings">The other settings.</param>
internal sealed record PlannedSimulation(string Method, string Topology, SimulationSettings Settings)
{
    /// <summary>The name that distinguishes it from the others.</summary>
    public string Name => Method == SimulationPlan.AllReduce ? Method : $"{Method}, {Topology}";
}

/// <summary>The result of a simulation, with its real run time and the largest memory use of the process so far, in 10⁶ bytes.</summary>
internal sealed record SimulationReport(PlannedSimulation Plan, SimulationResult Result, double Seconds, double PeakRssMb);

/// <summary>Creates and runs simulations from command-line arguments.</summary>
internal static class SimulationPlan
{
    /// <summary>The name of the baseline.</summary>
    public const string AllReduce = "all-reduce";

    /// <summary>The maximum number of workers.</summary>
    public const int MaxWorkers = 20_000;

    /// <summary>
    /// Returns a simulation for each combination of method and topology. Without a method or topology, it is that of the keys, or the
    /// default.
    /// </summary>
    /// <param name="count">The number of workers, from 1 to <see cref="MaxWorkers"/>. Their names are w1, w2 and so on.</param>
    /// <param name="methods">The gossip methods, or <see cref="AllReduce"/>.</param>
    /// <param name="topologies">The topologies.</param>
    /// <param name="keys">Further keys of the configuration as <c>key=value</c>, in YAML. The baseline ignores them.</param>
    /// <param name="settings">All other settings. The options in them are replaced.</param>
    /// <exception cref="DpwaConfigurationException">The configuration is invalid. Each error refers to the word that caused it.</exception>
    public static IReadOnlyList<PlannedSimulation> Of(
        int count,
        IReadOnlyList<string> methods,
        IReadOnlyList<string> topologies,
        IReadOnlyList<string> keys,
        SimulationSettings settings)
    {
        int perHost = settings.Network.WorkersPerHost;
        WorkerAddress[] workers = [.. Enumerable.Range(0, count).Select(i => new WorkerAddress($"w{i + 1}", $"v{i / perHost}", i + 1))];
        var plans = new List<PlannedSimulation>();
        foreach (string? method in methods.DefaultIfEmpty(null))
        {
            // The baseline has no topology, so simulate it once.
            foreach (string? topology in (method == AllReduce ? [] : topologies).DefaultIfEmpty(null))
                plans.Add(Plan(method, topology));
        }

        return plans;

        PlannedSimulation Plan(string? method, string? topology)
        {
            var words = new ConfigurationWords(workers);
            if (method is not null)
                words.Add($"--method {method}", "method", method);
            if (topology is not null)
                words.Add($"--topology {topology}", "topology", topology);
            foreach (string key in keys)
                words.Add($"--set {key}", key);

            // The baseline ignores the keys of gossip methods.
            bool isBarrier = words.Has("method", AllReduce);
            DpwaOptions options = (isBarrier ? new ConfigurationWords(workers) : words).Parse();

            // Workers with different starts must not switch to sparse gossip, which would replace their models with one of them.
            if (settings.Problem.Kind == ProblemKind.Consensus && options.Method == GossipMethods.Auto)
                options = options with { Method = GossipMethods.AdPsgd };
            SimulationSettings changed = settings with { AllReduce = isBarrier, Options = options };
            string told = isBarrier ? AllReduce : options.Method;
            string whom = isBarrier ? "all" : options.Topology.ToString().ToLowerInvariant();
            return new(told, whom, changed);
        }
    }

    /// <summary>Validates all simulations, and then runs them one after another.</summary>
    /// <param name="begin">Called before each simulation.</param>
    /// <exception cref="SimulationException">The settings of a simulation are invalid. None was run.</exception>
    /// <exception cref="SimulationDivergedException">The training of a simulation has diverged.</exception>
    public static IReadOnlyList<SimulationReport> Run(
        IReadOnlyList<PlannedSimulation> plans, Action<PlannedSimulation>? begin = null, CancellationToken ct = default)
    {
        foreach (PlannedSimulation plan in plans)
            Simulator.Check(plan.Settings);
        var reports = new List<SimulationReport>();
        foreach (PlannedSimulation plan in plans)
        {
            begin?.Invoke(plan);
            long start = Stopwatch.GetTimestamp();
            SimulationResult result = Simulator.Run(plan.Settings, ct);
            using var process = Process.GetCurrentProcess();
            reports.Add(new(plan, result, Stopwatch.GetElapsedTime(start).TotalSeconds, process.PeakWorkingSet64 / 1e6));
        }

        return reports;
    }
}
