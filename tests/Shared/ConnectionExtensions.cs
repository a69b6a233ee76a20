namespace Dpwa;

/// <summary>A loop for tests that have no data.</summary>
internal static class ConnectionExtensions
{
    /// <summary>Yields the global step until the workers have taken <paramref name="steps"/> steps on average.</summary>
    public static IEnumerable<long> Steps(this DpwaConnection dpwa, long steps) =>
        dpwa.Batches(samples: 1, batchSize: 1, steps: steps, divideData: false)
            .Select(_ => Math.Min((long)(dpwa.Metrics.Step + 1e-6), dpwa.Worker.View.PlannedSteps - 1));
}
