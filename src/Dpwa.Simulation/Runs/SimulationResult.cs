using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation.Runs;

/// <summary>The result of one repetition.</summary>
/// <param name="TraceHash">A hash of all delivered messages in order, and of the final models.</param>
/// <param name="Rounds">The statistics at the start and after each round.</param>
internal sealed record SimulationRun(ulong TraceHash, IReadOnlyList<RoundFigures> Rounds);

/// <summary>The result of all repetitions.</summary>
/// <param name="Runs">The results of the repetitions.</param>
internal sealed record SimulationResult(IReadOnlyList<SimulationRun> Runs)
{
    /// <summary>The statistics at the start and after each round, averaged over the repetitions.</summary>
    public IReadOnlyList<RoundFigures> Rounds { get; } =
        [.. Enumerable.Range(0, Runs[0].Rounds.Count).Select(round => RoundFigures.Mean([.. Runs.Select(run => run.Rounds[round])]))];

    /// <summary>The hash of the only repetition, or a hash of all hashes.</summary>
    public ulong TraceHash { get; } = Runs is [var only]
        ? only.TraceHash
        : Runs.Aggregate(0UL, (hash, run) => NormalStream.Key((long)hash, (long)run.TraceHash));

    /// <summary>The steps of all workers per virtual second.</summary>
    public double StepsPerSecond => Rounds[^1].Steps / Rounds[^1].Time;

    /// <summary>
    /// Returns the first round after which the variance of the running workers' models, V/<see cref="RoundFigures.Up"/>, is below a
    /// threshold; null if there is none.
    /// </summary>
    public int? RoundsUntil(double threshold)
    {
        int round = Rounds.ToList().FindIndex(figures => figures.ConsensusDistance / figures.Up < threshold);
        return round < 0 ? null : round;
    }
}
