using Dpwa.Simulation;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Simulation;

/// <summary>Helpers for tests in virtual time.</summary>
internal static class Simulations
{
    /// <summary>The options of the original library's method.</summary>
    public static DpwaOptions Pull { get; } = new() { Method = "dpwa" };

    public static DpwaOptions Workers(this DpwaOptions options, int workers) =>
        options with { Workers = [.. Enumerable.Range(1, workers).Select(i => new WorkerAddress($"w{i}", "virtual", i))] };

    /// <summary>Returns settings in which each step takes exactly one second. Without options, workers use an all-reduce.</summary>
    public static TrainingSettings Lockstep(DpwaOptions? options, int seed = 1) =>
        new() { Options = options, Seed = seed, StepTime = TimeSpan.FromSeconds(1), Jitter = 0 };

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
