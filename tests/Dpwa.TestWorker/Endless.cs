namespace Dpwa.TestWorker;

/// <summary>A worker whose program knows nothing of <see cref="StopSignal"/>.</summary>
internal static class Endless
{
    public static void Run()
    {
        using var worker = new DpwaConnection("w1", new DpwaOptions { Workers = [new WorkerAddress("w1", "127.0.0.1", 0)] });
        worker.UpdateSend([1], 1);
        LineLogs.Say("training");
        Thread.Sleep(Timeout.Infinite);
    }
}
