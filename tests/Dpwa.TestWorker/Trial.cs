using System.Globalization;
using Dpwa.Tests.Support;

namespace Dpwa.TestWorker;

/// <summary>One program of a sweep. For each target, it trains a parameter towards that, and saves it as <c>model-TARGET</c>.</summary>
internal static class Trial
{
    /// <summary>Returns the exit code.</summary>
    /// <param name="targets">One for each training.</param>
    /// <param name="fate">
    /// "fails" to exit with 1 after the last merge; "crashes" to exit within the last training, at the first start of the command;
    /// "waits" to stay in it until the file <c>go</c> exists; "misuses" to make a call that Dpwa rejects; otherwise, null.
    /// </param>
    public static int Run(int[] targets, string? fate)
    {
        try
        {
            foreach (int target in targets)
            {
                bool hasSucceeded = TryTrain(target, target == targets[^1] ? fate : null);
                if (!hasSucceeded)
                    return 1;
            }

            return 0;
        }
        catch (DpwaConfigurationException e)
        {
            LineLogs.Say(e.Message);
            return 1;
        }
    }

    private static bool TryTrain(int target, string? fate)
    {
        using var logs = new LineLogs();
        using var worker = new DpwaConnection(WorkerInfo.Find(options => options with { LoggerFactory = logs }));
        float[] x = [0];
        int steps = 0;
        worker.Bootstrap(x, wait: TimeSpan.FromSeconds(1));
        foreach (int[] _ in worker.Batches(80, 1, epochs: 1))
        {
            worker.UpdateSend(x, 1);
            x[0] += 0.5f * (target - x[0]);
            worker.UpdateWait(x, 1);
            if (steps++ == 0)
                LineLogs.Say($"trains {target}");
            if (fate == "crashes" && Environment.GetEnvironmentVariable("DPWA_RESTART_COUNT") == "0")
                return false;
            if (fate == "misuses")
                worker.Bootstrap(x);
            while (fate == "waits" && steps > 10 && !File.Exists("go"))
                Thread.Sleep(20);
        }

        MergeResult merge = worker.FinalMerge(x, 1);
        LineLogs.Say($"has ended {target} as training {worker.Worker.Parts.Heartbeats.Id.Number}");
        if (fate == "fails")
            return false;
        merge.Save($"model-{target}", path => File.WriteAllText(path, MathF.Round(x[0]).ToString(CultureInfo.InvariantCulture)));
        return true;
    }
}
