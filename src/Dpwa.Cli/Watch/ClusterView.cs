using Dpwa.Cli.Output;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Watch;

/// <summary>The state of all workers after an update.</summary>
/// <param name="Workers">One entry for each worker of the configuration, in its order.</param>
internal sealed record ClusterView(DateTimeOffset At, IReadOnlyList<NodeView> Workers)
{
    /// <summary>The workers that answered in this update.</summary>
    public IEnumerable<NodeView> Running => Workers.Where(node => node.State is WatchState.Running);

    /// <summary>The state of the cluster in words, such as <c>2 of 3 workers running</c>.</summary>
    public string Headline
    {
        get
        {
            if (HasEnded) return "The run has ended";
            if (!Running.Any()) return Workers.All(node => node.IsAbsent) ? "No worker is running" : "No worker answers";
            int merging = Running.Count(node => node.Status!.Phase is WorkerPhase.Merging);
            string running = $"{Running.Count()} of {Screen.Plural(Workers.Count, "worker")} running";
            return merging == 0 ? running : $"{running}, {merging} waiting in the final merge";
        }
    }

    /// <summary>true if all workers that this process has seen have ended, and there was one.</summary>
    public bool HasEnded =>
        Workers.Any(node => node.State is WatchState.Left) && Workers.All(node => node.State is WatchState.Left or WatchState.Waiting);

    /// <summary>The estimated distance between the models in training; null if fewer than two workers report it.</summary>
    public double? ConsensusDistance { get; } =
        Dpwa.Monitoring.ConsensusDistance.Estimate(Workers.Where(node => node.State is WatchState.Running).Select(node => node.Status!));

    /// <summary>The largest minus the smallest clock of the workers in training, in steps; null if there are fewer than two.</summary>
    public double? ClockSpread
    {
        get
        {
            double[] clocks = [.. Running.Where(node => node.Status!.Phase is WorkerPhase.Training).Select(node => node.Status!.Clock)];
            return clocks.Length < 2 ? null : clocks.Max() - clocks.Min();
        }
    }

    /// <summary>The progress of the run through its plan; null if no running worker has one.</summary>
    public RunProgress? Progress => RunProgress.Of(Running.Select(node => node.Status!));

    // Totals of the running workers; null if unknown for all.
    public double? StepsPerSecond => Sum(node => node.StepsPerSecond);
    public double? SamplesPerSecond => Sum(node => node.SamplesPerSecond);
    public double? BytesInPerSecond => Sum(node => node.BytesInPerSecond);

    /// <summary>The mean of the latest losses. A worker that has ended keeps its loss until the next run starts.</summary>
    public double? MeanLoss => Running.Concat(Workers.Where(HasEndedInThisRun)).Average(node => node.Status?.Loss);

    /// <summary>Returns the running peers' views of each worker, by its name. A peer without a route to it has none.</summary>
    public static ILookup<string, PeerStatus> OpinionsOf(IEnumerable<NodeView> nodes) => nodes
        .Where(node => node.State is WatchState.Running).SelectMany(node => node.Status!.Peers)
        .Where(peer => peer.LastFailure != FailureKind.NoRoute)
        .ToLookup(peer => peer.Name, StringComparer.Ordinal);

    private bool HasEndedInThisRun(NodeView node) =>
        node.State is WatchState.Left && (!Running.Any() || Running.Any(other => other.Since <= node.Since));

    private double? Sum(Func<NodeView, double?> of) => Running.Any(node => of(node) is not null) ? Running.Sum(of) : null;
}
