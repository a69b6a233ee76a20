namespace Dpwa.Tests.Support;

/// <summary>
/// Waits for other threads if there is no event to wait for. The time limit of the test ends the wait.
/// </summary>
internal static class Eventually
{
    public static async Task Is(Func<bool> condition, string what)
    {
        CancellationToken ended = TestContext.Current.CancellationToken;
        while (!condition())
        {
            Assert.False(ended.IsCancellationRequested, $"never: {what}");
            await Task.Delay(1, CancellationToken.None);
        }
    }

    /// <summary>Blocks until the exchanges of these workers have ended, one worker after the other. Allocates nothing.</summary>
    public static void Idle(params ReadOnlySpan<DpwaConnection> workers)
    {
        foreach (DpwaConnection worker in workers)
        {
            for (SpinWait pause = default; !Inside.IsIdle(worker) || Inside.HasBusyLink(worker); pause.SpinOnce())
                TestContext.Current.CancellationToken.ThrowIfCancellationRequested();
        }
    }

    /// <summary>Waits until no reader holds a snapshot of these connections.</summary>
    public static Task NothingIsLeased(params DpwaConnection[] connections) =>
        Is(() => !connections.Any(Inside.HoldsLeases), "every lease is given back");
}
