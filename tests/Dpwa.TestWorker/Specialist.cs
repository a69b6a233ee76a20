using System.Globalization;

namespace Dpwa.TestWorker;

/// <summary>
/// A worker that trains only one parameter, its own, from 0 to 1. It can learn the other workers' parameters only from them.
/// </summary>
internal static class Specialist
{
    private const float Rate = 0.1f;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    /// <summary>Trains, says what it <c>knows</c>, and merges its model with the others'.</summary>
    public static async Task RunAsync(string name, DpwaOptions options, int steps)
    {
        float[] x = new float[options.Workers.Count];
        int own = options.Workers.ToList().FindIndex(worker => worker.Name == name);
        using var logs = new LineLogs();
        await using var worker = new DpwaConnection(name, options with { LoggerFactory = logs });
        for (int step = 0; step < steps; step++)
        {
            worker.UpdateSend(x, 1);
            x[own] += Rate * (1 - x[own]);
            await Task.Delay(Pause).ConfigureAwait(false);
            worker.UpdateWait(x, 1);
        }

        LineLogs.Say($"knows {string.Join(' ', x.Select(value => value.ToString(CultureInfo.InvariantCulture)))}");
        MergeResult merge = worker.FinalMerge(x, 1, TimeSpan.FromMinutes(1));

        // A pull waits at a firewall, so the hidden worker finishes long before its peers. Its model is then collected, but stale.
        IEnumerable<string> stale = merge.Summary.Workers.Where(w => w.Contribution == Contribution.Stale).Select(w => w.Name);
        LineLogs.Say($"merged without [{string.Join(' ', merge.Missing.Except(stale))}]");
    }
}
