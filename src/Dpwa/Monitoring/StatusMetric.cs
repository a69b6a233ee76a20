namespace Dpwa.Monitoring;

/// <summary>The kind of a metric.</summary>
internal enum StatusMetricKind
{
    /// <summary>The value only increases until the worker is restarted.</summary>
    Counter,

    /// <summary>Values may be added up.</summary>
    UpDownCounter,

    /// <summary>Values must not be added up.</summary>
    Gauge,
}

/// <summary>A value of a metric.</summary>
/// <param name="Value">The value.</param>
/// <param name="Attribute">The value of the metric's own attribute; null if it has none.</param>
internal readonly record struct StatusReading(double Value, string? Attribute = null);

/// <summary>
/// A metric that is read from the status of a worker (<see cref="WorkerStatus"/>): by the meter <c>Dpwa</c> in the
/// worker's process, and by tools that query workers over the network. Names, units and attributes follow the
/// OpenTelemetry conventions. All metrics have the attribute <c>dpwa.worker</c>. docs/guides/monitoring.md lists them.
/// </summary>
/// <param name="Name">The name, for example <c>dpwa.steps</c>.</param>
/// <param name="Kind">The kind.</param>
/// <param name="Unit">The unit in UCUM notation, with counted things in braces; null if there is none.</param>
/// <param name="Description">The description, a sentence.</param>
/// <param name="Attribute">The attribute that distinguishes several values of one worker; null if there is only one value.</param>
/// <param name="Read">Returns the values in a status. Peers beyond the given number are summed up under <c>_other</c>.</param>
internal sealed record StatusMetric(
    string Name, StatusMetricKind Kind, string? Unit, string Description, string? Attribute,
    Func<WorkerStatus, int, IEnumerable<StatusReading>> Read)
{
    private const string OtherPeers = "_other";

    private static readonly (PeerState State, string Name)[] States =
        [(PeerState.Available, "available"), (PeerState.BackingOff, "backing_off"), (PeerState.Left, "left")];

    /// <summary>All metrics.</summary>
    public static IReadOnlyList<StatusMetric> All { get; } =
    [
        Counter("dpwa.steps", "{step}", "The number of updates: this worker's own optimizer steps.", s => s.Step),
        Counter("dpwa.samples", "{sample}", "The number of training samples, if it is known.", s => s.Samples),
        Counter("dpwa.blocked.time", "s", "The total time that the ends of steps have blocked the training.", s => s.BlockedSeconds),
        Counter(
            "dpwa.model.replacements",
            "{replacement}",
            "The number of times that the parameters were not finite and were replaced by the workers' shared state.",
            s => s.ModelReplacements ?? 0),
        Gauge("dpwa.clock", "{step}", "The model's step counter, which increases by 1 with each step and is averaged with the peer's.", s =>
            s.Clock),
        Gauge("dpwa.progress", null, "The progress of the whole run, from 0 to 1.", s => s.Progress),
        Gauge("dpwa.remaining.time", "s", "The estimated time until the run is complete.", s => s.SecondsLeft),
        Gauge("dpwa.loss", null, "The loss of the last batch.", s => s.Loss),
        Gauge("dpwa.snapshot.size", "By", "The size of a snapshot.", s => s.SnapshotBytes),
        new(
            "dpwa.exchanges",
            StatusMetricKind.Counter,
            "{exchange}",
            "The number of ended steps, by outcome.",
            "dpwa.outcome",
            (s, _) => s.Outcomes.Zip(UpdateOutcomes.MetricNames, (count, name) => new StatusReading(count, name))),
        new(
            "dpwa.network.io",
            StatusMetricKind.Counter,
            "By",
            "The number of payload bytes, by direction.",
            "network.io.direction",
            (s, _) => [new(s.Peers.Sum(p => (double)p.BytesReceived), "receive"), new(s.Peers.Sum(p => (double)p.BytesSent), "transmit")]),
        new("dpwa.peers", StatusMetricKind.UpDownCounter, "{peer}", "The number of peers, by state.", "dpwa.peer.state", (s, _) =>
            States.Select(state => new StatusReading(s.Peers.Count(p => p.State == state.State), state.Name))),
        Gauge("dpwa.peers.alive", "{peer}", "The number of peers whose heartbeats arrive.", s => s.Peers.Count(p => p.IsAlive)),
        PeerCounter("dpwa.peer.exchanges", "{exchange}", "The number of exchanges in which a peer's parameters arrived.", p => p.Exchanges),
        PeerCounter(
            "dpwa.peer.failures",
            "{attempt}",
            "The number of failed attempts with a peer. A peer that is busy, starting or shut down has not failed.",
            p => p.Failures),
        new("dpwa.peer.score", StatusMetricKind.Gauge, null, "The flow-control score of a peer, from 10 to 1000.", "dpwa.peer", (s, max) =>
            s.Peers.Take(max).Select(p => new StatusReading(p.Score, p.Name))
        ) { IsOfPeers = true },
    ];

    /// <summary>Whether there is a value for each peer, so n² values in a cluster of n workers.</summary>
    public bool IsOfPeers { get; private init; }

    private static StatusMetric Counter(string name, string unit, string description, Func<WorkerStatus, double?> value) =>
        new(name, StatusMetricKind.Counter, unit, description, null, One(value));

    private static StatusMetric Gauge(string name, string? unit, string description, Func<WorkerStatus, double?> value) =>
        new(name, StatusMetricKind.Gauge, unit, description, null, One(value));

    private static Func<WorkerStatus, int, IEnumerable<StatusReading>> One(Func<WorkerStatus, double?> value) =>
        (s, _) => value(s) is { } known ? [new(known)] : [];

    private static StatusMetric PeerCounter(string name, string unit, string description, Func<PeerStatus, double> value) =>
        new(name, StatusMetricKind.Counter, unit, description, "dpwa.peer", (s, maxPeers) =>
        {
            IEnumerable<StatusReading> own = s.Peers.Take(maxPeers).Select(p => new StatusReading(value(p), p.Name));
            return s.Peers.Count <= maxPeers ? own : own.Append(new(s.Peers.Skip(maxPeers).Sum(value), OtherPeers));
        })
        { IsOfPeers = true };
}
