namespace Dpwa.Cli.Watch;

/// <summary>The state of a worker, as seen from this process.</summary>
internal enum WatchState
{
    // It has never answered, because it has not been started or cannot be reached.
    Waiting,
    Running,
    // It answered before, but not the last query, because it has crashed, is unreachable, or is suspended.
    NotAnswering,
    // It told this process or another worker that it ends.
    Left,
}

/// <summary>The state of one worker after an update.</summary>
/// <param name="Since">The time when the worker entered this state, by the clock of this machine, UTC.</param>
internal sealed record WorkerView(WorkerAddress Endpoint, WatchState State, DateTimeOffset Since)
{
    // The last answer, and when it came by the clock of this machine, UTC.
    public WorkerStatus? Status { get; init; }
    public DateTimeOffset? AnsweredAt { get; init; }

    /// <summary>The peer that has fetched the status, because this machine cannot reach the worker; otherwise, null.</summary>
    public string? Through { get; init; }

    /// <summary>The host name of the machine that holds the worker's rank. Only a watch with a token knows it.</summary>
    public string? Machine { get; init; }

    /// <summary>Whether the rank is known to be free. A token states only the maximum number of workers, so that is no fault.</summary>
    public bool IsVacant { get; init; }

    // Why the worker did not answer this query. It is absent if nothing listens at its address.
    public Failure? Failure { get; init; }
    public bool IsAbsent { get; init; }

    /// <summary>The state in words, the same on all screens.</summary>
    public string Condition => this switch
    {
        { State: WatchState.Running, Status.IsEvaluating: true } => "evaluating",
        { State: WatchState.Running, Status.Phase: WorkerPhase.Starting } => "starting",
        { State: WatchState.Running, Status.Phase: WorkerPhase.Merging } => "merging",
        { State: WatchState.Running, Status.Phase: WorkerPhase.Merged } => "merged",
        { State: WatchState.Running } => "running",
        { State: WatchState.Left } => "exited",
        { State: WatchState.Waiting, IsAbsent: true, Machine: not null } => "starting",
        { State: WatchState.Waiting, IsAbsent: true } => "not running",
        { IsAbsent: true } => "not responding",
        { Failure.Kind: FailureKind.Unreachable } => "unreachable",
        { Failure.Kind: FailureKind.NotAuthenticated } => "auth failed",
        { Failure.Kind: FailureKind.WrongWorker or FailureKind.OtherCluster or FailureKind.Protocol } => "wrong worker",
        _ => "not responding",
    };

    /// <summary>The exchanges since the last query. A worker keeps 512, so some are missing if it made more.</summary>
    public IReadOnlyList<ExchangeRecord> News { get; init; } = [];

    /// <summary>The last failed exchange since the worker started; null if there was none.</summary>
    public ExchangeRecord? LastFailure { get; init; }

    /// <summary>The duration of the last query. The first one after a while includes the connection.</summary>
    public TimeSpan? RoundTrip { get; init; }

    /// <summary>How far the worker's clock is ahead of this machine's. The error is at most half of <see cref="RoundTrip"/>.</summary>
    public TimeSpan? ClockOffset { get; init; }

    /// <summary>The time for which the worker had been running at its last answer.</summary>
    public TimeSpan? Uptime => Status?.Now - Status?.Started;

    // Rates are null unless the worker trains, and until there is enough data. See Rates.
    public double? StepsPerSecond { get; init; }
    public double? SamplesPerSecond { get; init; }
    public double? BytesInPerSecond { get; init; }
    public double? BytesOutPerSecond { get; init; }

    /// <summary>The payload that has arrived since the worker started, also through shared memory.</summary>
    public long? BytesIn => Status?.Peers.Sum(peer => peer.BytesReceived);

    /// <summary>All bytes that the worker has sent over the network since it started.</summary>
    public long? BytesOut => Status?.BytesSent;

    /// <summary>The flow-control score in [10, 1000]: the mean of those that its peers report.</summary>
    public double? Score { get; init; }
}
