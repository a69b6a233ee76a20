namespace Dpwa.Cli.Watch;

/// <summary>
/// Computes a worker's rates from its answers. They cover the last three seconds or four steps, whichever is longer, so
/// that the rates of workers with long steps do not flicker, but at most one minute.
/// </summary>
/// <remarks>
/// A status contains totals, so a rate is the difference from an earlier answer, divided by the time between them. For the
/// first answer, which is all that <c>dpwa status</c> gets, the worker's recent exchanges give an estimate. Each
/// <see cref="WatchedWorker"/> has its own instance, which is not thread-safe.
/// </remarks>
internal sealed class Rates
{
    /// <summary>The number of steps that a rate should cover.</summary>
    private const int MinSteps = 4;

    /// <summary>The time that the exchanges of a first answer must span to give a rate.</summary>
    private const double MinEstimateSeconds = 1;

    /// <summary>The time that a rate should cover.</summary>
    private static readonly TimeSpan MinWindow = TimeSpan.FromSeconds(3);

    /// <summary>The age at which an answer is forgotten.</summary>
    private static readonly TimeSpan MaxWindow = TimeSpan.FromMinutes(1);

    /// <summary>The recent answers of the worker's current process, the oldest first.</summary>
    private readonly List<Answer> _answers = [];

    /// <summary>Returns a view with the rates up to a new answer.</summary>
    /// <param name="at">The time of the answer, on a monotonic clock.</param>
    public WorkerView Apply(WorkerView view, TimeSpan at)
    {
        WorkerStatus status = view.Status!;
        // Before the training, a worker may adopt the step count of a checkpoint or a peer. Afterwards it only waits.
        if (status.Phase is not WorkerPhase.Training)
        {
            _answers.Clear();
            return view;
        }

        _answers.RemoveAll(answer => answer.Incarnation != status.Incarnation || at - answer.At > MaxWindow);
        Answer? before = _answers.FindLast(answer => at - answer.At >= MinWindow && status.Step - answer.Step >= MinSteps)
            ?? _answers.FirstOrDefault();

        long bytesIn = status.Peers.Sum(peer => peer.BytesReceived);
        var now = new Answer(at, status.Incarnation, status.Step, status.Samples ?? 0, bytesIn, status.BytesSent);
        _answers.Add(now);
        if (before is null || at <= before.At) return EstimateFromExchanges(view);

        double seconds = (at - before.At).TotalSeconds;
        return view with
        {
            StepsPerSecond = PerSecond(answer => answer.Step),
            SamplesPerSecond = status.Samples is null ? null : PerSecond(answer => answer.Samples),
            BytesInPerSecond = PerSecond(answer => answer.BytesIn),
            BytesOutPerSecond = PerSecond(answer => answer.BytesOut),
        };

        double PerSecond(Func<Answer, long> of) => Math.Max(0, of(now) - of(before)) / seconds;
    }

    /// <summary>
    /// Estimates the rates from the first answer: the times and steps of the last exchanges, and the mean number of
    /// samples per step.
    /// </summary>
    private static WorkerView EstimateFromExchanges(WorkerView view)
    {
        WorkerStatus status = view.Status!;
        if (status.Exchanges.Count == 0) return view;
        ExchangeRecord from = status.Exchanges.FirstOrDefault(exchange => status.Now - exchange.At <= MaxWindow, status.Exchanges[^1]);
        double seconds = (status.Now - from.At).TotalSeconds;
        // The first milliseconds of a run are too short for a meaningful rate.
        if (seconds < MinEstimateSeconds || status.Step - from.Step < MinSteps) return view;
        double steps = (status.Step - from.Step) / seconds;
        return view with { StepsPerSecond = steps, SamplesPerSecond = status.Samples * steps / status.Outcomes.Sum() };
    }

    /// <summary>The totals of a status. Its lists are not kept, because the worker determines their size.</summary>
    private sealed record Answer(TimeSpan At, ulong Incarnation, long Step, long Samples, long BytesIn, long BytesOut);
}
