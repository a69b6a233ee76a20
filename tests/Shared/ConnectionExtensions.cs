namespace Dpwa;

/// <summary>Loops and steps for tests that have no data, or that run several trainers on the simulator's one thread.</summary>
internal static class ConnectionExtensions
{
    /// <summary>Yields the global step until the workers have taken <paramref name="steps"/> steps on average.</summary>
    public static IEnumerable<long> Steps(this DpwaConnection dpwa, long steps) =>
        dpwa.Batches(samples: 1, batchSize: 1, steps: steps, divideData: false)
            .Select(_ => Math.Min((long)(dpwa.Metrics.Step + 1e-6), dpwa.Worker.View.PlannedSteps - 1));

    /// <summary>Ends a step like <see cref="DpwaConnection.UpdateWait(double)"/>, without blocking the thread.</summary>
    public static async ValueTask<UpdateResult> UpdateWaitAsync(this DpwaConnection dpwa, double loss)
    {
        WaitUntil wait = dpwa.Worker.Parts.Waiter.WaitAsync;
        return (await dpwa.Worker.EndStepAsync(loss, wait, Timeout.InfiniteTimeSpan).ConfigureAwait(false))!.Value;
    }
}
