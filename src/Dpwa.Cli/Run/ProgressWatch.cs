using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;

namespace Dpwa.Cli.Run;

/// <summary>Asks workers for the progress of the run, which each of them knows for all.</summary>
internal static class ProgressWatch
{
    /// <summary>The number of answers over which the throughput is measured.</summary>
    private const int Window = 30;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>Reports the progress until <paramref name="ct"/> is cancelled. It is only a convenience, so it never fails.</summary>
    public static async Task RunAsync(LaunchPlan plan, Action<ProgressChanged> report, CancellationToken ct)
    {
        try
        {
            using ClusterWatch watch = Watch(plan, isOwn: true);
            Queue<(long At, long Samples)> counts = [];
            await foreach (ClusterView view in watch.WatchAsync(Interval, ct))
            {
                ClusterProgress? progress = view.Progress is { } now ? now with { SamplesPerSecond = Rate(counts, now.Samples) } : null;
                report(new ProgressChanged(progress) { HasStepped = view.Running.Any(worker => worker.Status?.Step > 0) });
            }
        }
        catch (Exception e) when (e is OperationCanceledException or DpwaException or LaunchException)
        {
            // The run has ended, or this process has no certificate with which to ask.
        }
    }

    /// <summary>Returns true if a worker of another launcher answers, so that this launch only adds or replaces workers.</summary>
    public static async Task<bool> HasStartedAsync(LaunchPlan plan, CancellationToken ct)
    {
        try
        {
            using ClusterWatch watch = Watch(plan, isOwn: false);
            return (await watch.AskAsync(ct)).Running.Any();
        }
        catch (Exception e) when (e is DpwaException or LaunchException)
        {
            return false;
        }
    }

    private static ClusterWatch Watch(LaunchPlan plan, bool isOwn)
    {
        DpwaOptions options = RunningCluster.Load(plan.Config, mayBeEmpty: true);
        WorkerAddress[] asked = [.. options.Workers.Where(worker => plan.Workers.Any(own => own.Name == worker.Name) == isOwn)];
        return ClusterWatch.Of(Operator.Of(options, isOwn ? Interval : options.Timeout), asked, withSketches: false);
    }

    /// <summary>Adds a count to the earlier ones, and returns the samples per second since the oldest; null if there is none.</summary>
    private static double? Rate(Queue<(long At, long Samples)> counts, long? samples)
    {
        if (samples is not (> 0 and { } count)) return null;
        while (counts.Count >= Window || (counts.Count > 0 && counts.Peek().Samples > count)) counts.Dequeue();
        double? rate = counts.TryPeek(out (long At, long Samples) oldest)
            ? (count - oldest.Samples) / TimeProvider.System.GetElapsedTime(oldest.At).TotalSeconds
            : null;
        counts.Enqueue((TimeProvider.System.GetTimestamp(), count));
        return rate;
    }
}
