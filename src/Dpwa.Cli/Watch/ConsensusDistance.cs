namespace Dpwa.Cli.Watch;

/// <summary>
/// Estimates the consensus distance from the workers' sketches (<see cref="WorkerStatus.Sketch"/>):
/// <c>√(1/N·Σ‖x_i − x̄‖²)</c>, the root mean square distance of the models to their mean. The squared estimate has a
/// standard deviation of 4.4 % or less if the differences are spread over many weights (see <c>ParameterSketch</c>).
/// </summary>
internal static class ConsensusDistance
{
    /// <summary>
    /// Returns the estimate for the workers with the most common model. A status without a sketch, or with one that is
    /// not finite, is ignored.
    /// </summary>
    /// <param name="workers">The status of each worker, with a sketch.</param>
    /// <returns>The estimate; null if fewer than two workers have the same model.</returns>
    public static double? Estimate(IEnumerable<WorkerStatus> workers)
    {
        ArgumentNullException.ThrowIfNull(workers);
        IEnumerable<IGrouping<(ulong Fingerprint, int Count), IReadOnlyList<float>>> models = workers
            .Where(n => n.Sketch.Count > 0 && n.Sketch.All(float.IsFinite))
            .GroupBy(n => (n.Fingerprint, n.Sketch.Count), n => n.Sketch);
        return models.MaxBy(model => model.Count()) is { } common ? Estimate([.. common]) : null;
    }

    private static double? Estimate(IReadOnlyList<IReadOnlyList<float>> sketches)
    {
        if (sketches.Count < 2)
            return null;
        double squares = 0;
        for (int b = 0; b < sketches[0].Count; b++)
        {
            double mean = sketches.Average(s => (double)s[b]);
            squares += sketches.Sum(s => (s[b] - mean) * (s[b] - mean));
        }

        return Math.Sqrt(squares / sketches.Count);
    }
}
