using System.Runtime.InteropServices;

namespace Dpwa.TestWorker;

/// <summary>A program that saves at every opportunity.</summary>
internal static class Hoarder
{
    /// <param name="samples">The length of its training, at one sample in each step.</param>
    /// <param name="waits">true to stay in the first step forever.</param>
    public static void Run(int samples, bool waits)
    {
        AppDomain.CurrentDomain.ProcessExit += static (_, _) => Save("at-exit");
        using var onSigterm = PosixSignalRegistration.Create(PosixSignal.SIGTERM, static _ => Save("on-sigterm"));
        using var worker = new DpwaConnection(WorkerInfo.Find());
        float[] weights = new float[1000];
        try
        {
            foreach (int[] _ in worker.Batches(samples, 1, epochs: 1))
            {
                worker.UpdateSend(weights, 1);
                if (waits)
                {
                    Save("waits");
                    Thread.Sleep(Timeout.Infinite);
                }

                worker.UpdateWait(weights, 1);
                DpwaCheckpoint.Save("checkpoint", worker, weights);
                if (worker.IsMain || Environment.GetEnvironmentVariable("DPWA_TOKEN") is not null)
                    Save("as-main");
            }

            worker.FinalMerge(weights, 1).Save("model", Save);
        }
        finally
        {
            Save("finally");
        }
    }

    private static void Save(string path) => File.WriteAllText(path, "untrained");
}
