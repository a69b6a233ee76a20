namespace Dpwa.Cli.Watch;

/// <summary>
/// Computes a worker's rates from its answers. They cover the last three seconds or four steps, whichever is longer, so
/// that the rates of workers with long steps do not flicker, but at most one minute.
/// </summary>
internal sealed class Rates
{
    private const int Steps = 4;
    private const double FirstSeconds = 1;
    private static readonly TimeSpan Shortest = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan Longest = TimeSpan.FromMinutes(1);

    private readonly Queue<(TimeSpan At, WorkerStatus Status)> _answers = [];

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

        // Start again after a restart. The sketch is not needed here.
        if (_answers.TryPeek(out (TimeSpan At, WorkerStatus Status) oldest) && oldest.Status.Incarnation != status.Incarnation)
            _answers.Clear();
        while (_answers.TryPeek(out oldest) && at - oldest.At > Longest) _answers.Dequeue();
        (TimeSpan At, WorkerStatus Status) before = _answers.Reverse()
            .FirstOrDefault(answer => at - answer.At >= Shortest && status.Step - answer.Status.Step >= Steps, oldest);
        _answers.Enqueue((at, status with { Sketch = [], Exchanges = [] }));
        double seconds = (at - before.At).TotalSeconds;
        return before.Status is null || seconds <= 0 ? ByExchanges(view) : view with
        {
            StepsPerSecond = PerSecond(worker => worker.Step),
            SamplesPerSecond = status.Samples is null ? null : PerSecond(worker => worker.Samples ?? 0),
            BytesInPerSecond = PerSecond(worker => worker.Peers.Sum(peer => peer.BytesReceived)),
            BytesOutPerSecond = PerSecond(worker => worker.BytesSent),
        };

        double PerSecond(Func<WorkerStatus, long> of) => Math.Max(0, of(status) - of(before.Status)) / seconds;
    }

    /// <summary>
    /// Estimates the rates from the first answer: the times and steps of the last exchanges, and the mean number of
    /// samples per step.
    /// </summary>
    private static WorkerView ByExchanges(WorkerView view)
    {
        WorkerStatus status = view.Status!;
        if (status.Exchanges.Count == 0) return view;
        ExchangeRecord from = status.Exchanges.FirstOrDefault(exchange => status.Now - exchange.At <= Longest, status.Exchanges[^1]);
        double seconds = (status.Now - from.At).TotalSeconds;
        // The first milliseconds of a run are too short for a meaningful rate.
        if (seconds < FirstSeconds || status.Step - from.Step < Steps) return view;
        double steps = (status.Step - from.Step) / seconds;
        return view with { StepsPerSecond = steps, SamplesPerSecond = status.Samples * steps / status.Outcomes.Sum() };
    }
}
