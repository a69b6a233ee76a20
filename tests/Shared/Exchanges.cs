namespace Dpwa.Tests.Shared;

/// <summary>
/// Waits for exchanges on real sockets. They run in the background, so no single step is sure to see one. The time limit of the test
/// ends the wait.
/// </summary>
internal static class Exchanges
{
    /// <summary>Starts an exchange, and returns its result.</summary>
    public static async Task<UpdateResult> NextAsync(DpwaConnection worker, float[] values)
    {
        worker.UpdateSend(values, 1);
        while (true)
        {
            UpdateResult result = await Task.Run(() => worker.UpdateWait(values, 1), TestContext.Current.CancellationToken);
            if (result.Outcome is not (UpdateOutcome.InProgress or UpdateOutcome.Skipped))
                return result;
            await Task.Delay(1, TestContext.Current.CancellationToken);

            // The step has started no exchange, because the previous one had not ended yet.
            if (result.Outcome == UpdateOutcome.Skipped)
                worker.UpdateSend(values, 1);
        }
    }

    /// <summary>Starts exchanges until one is averaged, for peers that may be busy.</summary>
    public static async Task UntilAveragedAsync(DpwaConnection worker, float[] values)
    {
        while ((await NextAsync(worker, values)).Outcome != UpdateOutcome.Averaged)
            await Task.Delay(1, TestContext.Current.CancellationToken);
    }
}
