using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Run;

/// <summary>Asks the workers of this machine for the progress of the run, which each of them knows for all.</summary>
internal static class ProgressWatch
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>Reports the progress until <paramref name="ct"/> is cancelled. It is only a convenience, so it never fails.</summary>
    public static async Task RunAsync(RunPlan plan, Action<RunProgressed> report, CancellationToken ct)
    {
        try
        {
            DpwaOptions options = await RunningCluster.LoadAsync(plan.Config, ct, mayBeEmpty: true);
            WorkerAddress[] own = [.. options.Workers.Where(worker => plan.Workers.Any(started => started.Name == worker.Name))];
            var me = Operator.Of(options, Interval);
            using var watch = new ClusterWatch(own, worker => me.Query(worker, options), Interval, TimeProvider.System)
            {
                WithSketches = false,
            };
            await foreach (ClusterView view in watch.WatchAsync(Interval, ct))
                report(new(view.Progress));
        }
        catch (Exception e) when (e is OperationCanceledException or DpwaException or LaunchException)
        {
            // The run has ended, or this process has no certificate with which to ask.
        }
    }
}
