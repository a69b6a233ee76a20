using Dpwa.Cli.Output;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Watch;

/// <summary>The state of all workers after an update.</summary>
/// <param name="Workers">One entry for each worker of the configuration, in its order.</param>
internal sealed record ClusterView(DateTimeOffset At, IReadOnlyList<WorkerView> Workers)
{
    /// <summary>The workers that answered in this update.</summary>
    public IEnumerable<WorkerView> Running => Workers.Where(worker => worker.State is WatchState.Running);

    /// <summary>The text that replaces the table if all ranks of a token are free; otherwise, null.</summary>
    public string? Absence { get; init; }

    /// <summary>The indexes of the workers that a table lists.</summary>
    public int[] Rows => [.. Enumerable.Range(0, Workers.Count).Where(index => !Workers[index].IsVacant)];

    /// <summary>The state of the cluster in words, such as <c>2 of 3 workers running</c>.</summary>
    public string Headline
    {
        get
        {
            if (HasEnded) return "The run has ended";
            if (!Running.Any()) return Workers.All(worker => worker.IsAbsent) ? "No worker is running" : "No worker is responding";
            int merging = Running.Count(worker => worker.Status!.Phase is WorkerPhase.Merging);
            string running = $"{Running.Count()} of {Screen.Plural(Workers.Count, "worker")} running";
            return merging == 0 ? running : $"{running}, {merging} waiting in the final merge";
        }
    }

    /// <summary>true if all workers that this process has seen have ended, and there was one.</summary>
    public bool HasEnded =>
        Workers.Any(worker => worker.State is WatchState.Left)
        && Workers.All(worker => worker.State is WatchState.Left or WatchState.Waiting);

    /// <summary>The estimated distance between the models in training; null if fewer than two workers report it.</summary>
    public double? ConsensusDistance { get; } = Watch.ConsensusDistance.Estimate(
        Workers.Where(worker => worker.State is WatchState.Running).Select(worker => worker.Status!));

    /// <summary>The largest minus the smallest clock of the workers in training, in steps; null if there are fewer than two.</summary>
    public double? ClockSpread
    {
        get
        {
            double[] clocks = [.. from worker in Running where worker.Status!.Phase is WorkerPhase.Training select worker.Status!.Clock];
            return clocks.Length < 2 ? null : clocks.Max() - clocks.Min();
        }
    }

    /// <summary>The progress of the run through its plan; null if no running worker has one.</summary>
    public ClusterProgress? Progress => ClusterProgress.Of(Running.Select(worker => worker.Status!));

    // Totals of the running workers; null if unknown for all.
    public double? StepsPerSecond => Sum(worker => worker.StepsPerSecond);
    public double? SamplesPerSecond => Sum(worker => worker.SamplesPerSecond);
    public double? BytesInPerSecond => Sum(worker => worker.BytesInPerSecond);

    /// <summary>The mean of the latest losses. A worker that has ended keeps its loss until the next run starts.</summary>
    public double? MeanLoss => OfThisRun.Average(worker => worker.Status?.Loss);

    /// <summary>The latest evaluation. All workers may evaluate at a step, and then the user's log has that of the main process.</summary>
    public Evaluation? Evaluation =>
        OfThisRun.MaxBy(worker => (worker.Status?.Evaluation?.Step, worker.Status?.IsMain))?.Status?.Evaluation;

    /// <summary>The evaluation in words, such as <c>Evaluation at step 400: eval_loss 1.886</c>; null if there is none.</summary>
    public string? EvaluationText
    {
        get
        {
            if (Evaluation is not { } latest) return null;
            IEnumerable<string> metrics = latest.Metrics.Select(metric => $"{metric.Key} {metric.Value ?? double.NaN:G4}");
            return $"Evaluation at step {Numbers.Count(latest.Step)}: {string.Join(", ", metrics)}";
        }
    }

    private IEnumerable<WorkerView> OfThisRun => Running.Concat(Workers.Where(HasEndedInThisRun));

    /// <summary>Returns the running peers' views of each worker, by its name. A peer without a route to it has none.</summary>
    public static ILookup<string, PeerStatus> OpinionsOf(IEnumerable<WorkerView> workers) => workers
        .Where(worker => worker.State is WatchState.Running).SelectMany(worker => worker.Status!.Peers)
        .Where(peer => peer.LastFailure != FailureKind.NoRoute)
        .ToLookup(peer => peer.Name, StringComparer.Ordinal);

    private bool HasEndedInThisRun(WorkerView worker) =>
        worker.State is WatchState.Left && (!Running.Any() || Running.Any(other => other.Since <= worker.Since));

    private double? Sum(Func<WorkerView, double?> of) => Running.Any(worker => of(worker) is not null) ? Running.Sum(of) : null;
}
