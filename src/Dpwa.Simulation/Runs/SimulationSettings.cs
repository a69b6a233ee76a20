using Dpwa.Simulation.Problems;

namespace Dpwa.Simulation.Runs;

/// <summary>Makes the first <paramref name="Count"/> workers of a simulation slower than the others.</summary>
/// <param name="Count">The number of slow workers.</param>
/// <param name="Slowdown">The factor by which their steps take longer, at least 1.</param>
internal sealed record Stragglers(int Count, double Slowdown);

/// <summary>Kills running workers at random, and restarts them with the model that they had.</summary>
/// <param name="Rate">The chance in [0, 1] that a worker is killed in a round.</param>
/// <param name="DownRounds">The number of rounds until it restarts, at least 1.</param>
internal sealed record Churn(double Rate, int DownRounds = 3);

/// <summary>The settings of a simulation. A round is the duration of one step of a worker that is not slowed down.</summary>
internal sealed record SimulationSettings
{
    /// <summary>The configuration of all workers. Each repetition replaces the seed.</summary>
    public required DpwaOptions Options { get; init; }

    /// <summary>
    /// Simulates synchronous training instead of a gossip method. After every step, all models are replaced by their average, so each step
    /// takes as long as that of the slowest worker plus an all-reduce: 2·(N−1)/N of the parameters over each link, and 2·log2 N latencies.
    /// There are no failures.
    /// </summary>
    public bool AllReduce { get; init; }

    /// <summary>The problem. The default is consensus.</summary>
    public ProblemSettings Problem { get; init; } = new();

    /// <summary>The number of rounds, at least 1. The default is 50.</summary>
    public int Rounds { get; init; } = 50;

    /// <summary>The number of repetitions with different seeds. The default is 1.</summary>
    public int Repeat { get; init; } = 1;

    /// <summary>The seed of everything random. The default is 1.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>The duration of a step. The default is 1 s.</summary>
    public TimeSpan StepTime { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>The slow workers. The default is none.</summary>
    public Stragglers? Stragglers { get; init; }

    /// <summary>
    /// Whether the gradient of a step is applied before <c>UpdateSend</c>, so that the published parameters include it, and the model does
    /// not change during the exchange. By default, it is applied during the exchange, as in production.
    /// </summary>
    public bool StepsBeforeSend { get; init; }

    /// <summary>The network between the workers. Its round is always <see cref="StepTime"/>.</summary>
    public VirtualNetworkSettings Network { get; init; } = new();

    /// <summary>Random crashes of workers. The default is none.</summary>
    public Churn? Churn { get; init; }

    internal TimeSpan StepTimeOf(int worker) => Stragglers is { } slow && worker < slow.Count ? StepTime * slow.Slowdown : StepTime;
}
