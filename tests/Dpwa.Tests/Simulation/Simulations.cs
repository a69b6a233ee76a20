using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Problems;
using Dpwa.Simulation.Runs;

namespace Dpwa.Tests.Simulation;

/// <summary>Creates and evaluates the simulations of these tests.</summary>
internal static class Simulations
{
    /// <summary>The options of the original library's method.</summary>
    public static DpwaOptions Pull { get; } = new() { Method = "dpwa" };

    public static DpwaOptions Workers(this DpwaOptions options, int nodes) =>
        options with { Workers = [.. Enumerable.Range(1, nodes).Select(i => new WorkerAddress($"w{i}", "virtual", i))] };

    public static SimulationSettings Of(DpwaOptions options, int nodes, int rounds, int dimension = 1) =>
        new() { Options = options.Workers(nodes), Rounds = rounds, Problem = new() { Dimension = dimension } };

    /// <summary>Returns a problem without a gradient, in which the models only take random steps.</summary>
    public static ProblemSettings Noise(int dimension, double rate) =>
        new() { Kind = ProblemKind.Quadratic, Curvature = 0, Noise = 1, LearningRate = rate, Dimension = dimension };

    /// <summary>
    /// Returns the factor by which each round of each run changed the consensus distance. Rounds that start with equal
    /// models are left out, because their factor means nothing.
    /// </summary>
    public static IReadOnlyCollection<double> Factors(SimulationSettings settings) =>
    [
        .. from run in Simulator.Run(settings).Runs
           from pair in run.Rounds.Zip(run.Rounds.Skip(1))
           where pair.First.ConsensusDistance > 1e-6
           select pair.Second.ConsensusDistance / pair.First.ConsensusDistance,
    ];

    /// <summary>Returns the mean consensus distance per coordinate of each run, once it is steady.</summary>
    public static IReadOnlyCollection<double> Steady(SimulationSettings settings, int from) =>
        [
            .. Simulator
                .Run(settings)
                .Runs.Select(run => run.Rounds.Skip(from).Average(f => f.ConsensusDistance) / settings.Problem.Dimension!.Value),
        ];

    /// <summary>Runs steps in which all workers send, wait for <paramref name="stepTime"/> and average at the same moments.</summary>
    public static void StepTogether(this VirtualCluster cluster, int steps, TimeSpan stepTime)
    {
        for (int step = 0; step < steps; step++)
        {
            for (int i = 0; i < cluster.Count; i++)
                cluster.UpdateSend(i, 1);
            cluster.Run(stepTime);
            for (int i = 0; i < cluster.Count; i++)
                cluster.UpdateWait(i, 1);
        }
    }
}
