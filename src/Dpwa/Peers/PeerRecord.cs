namespace Dpwa.Peers;

/// <summary>The way on which this worker's connections have reached a peer at its present address.</summary>
internal enum PeerRoute : byte
{
    None,

    /// <summary>Only through a relay.</summary>
    Relayed,

    Direct,
}

/// <summary>
/// The statistics of a peer and its link, which determine when it is asked again. They do not say whether it is alive. A
/// large simulation has a million of them, so the fields that few peers need are in a <see cref="PeerBackOff"/>.
/// </summary>
internal sealed class PeerRecord(ulong id)
{
    /// <summary>The time that workers may need to load their libraries and data before they are reachable.</summary>
    public static readonly TimeSpan TimeToStart = TimeSpan.FromMinutes(1);

    /// <summary>Stands in for the back-off of all peers that have none. It must never be changed.</summary>
    private static readonly PeerBackOff None = new();

    private readonly Lock _lock = new();
    private PeerBackOff? _backOff;
    private LinkEstimate _estimate;
    private long _bytesReceived;
    private long _bytesSent;
    private long _exchanges;

    public ulong Id => id;

    /// <summary>The last known incarnation of the peer; 0 if unknown.</summary>
    public ulong Incarnation { get; private set; }

    /// <summary>Whether the peer has said goodbye, so that a failure to reach it is not reported.</summary>
    public bool HasSaidGoodbye => _backOff?.Left ?? false;

    /// <summary>The speed of the peer and its link.</summary>
    public LinkEstimate Estimate
    {
        get
        {
            lock (_lock)
                return _estimate;
        }
    }

    /// <summary>The time at which the peer's last response began to arrive.</summary>
    public TimeSpan AnsweredAt { get; private set; }

    /// <summary>Whether this worker's last connection to the peer has failed. Perhaps only the peer can connect.</summary>
    public bool IsUnreachable { get; set; }

    /// <summary>Whether the peer has ever answered on a connection of this worker. If not, perhaps only the peer can connect.</summary>
    public bool HasAccepted { get; private set; }

    public PeerRoute Route { get; set; }

    /// <summary>Whether a message of the peer's present process has come without a relay.</summary>
    public bool WasMetDirectly { get; private set; }

    /// <summary>
    /// The time at which the peer's machine has last closed or refused a connection, as it does when the process exits. It is the
    /// minimum if a message or a timeout has followed.
    /// </summary>
    public TimeSpan HungUpAt { get; set; } = TimeSpan.MinValue;

    /// <summary>The time at which the peer's last message has arrived.</summary>
    public TimeSpan HeardAt { get; private set; }

    /// <summary>Whether the peer was selected while it was not connected, and is still waiting for that exchange.</summary>
    public bool IsDue { get; set; }

    /// <summary>This worker's step when it last compared its model with the peer's.</summary>
    public long MetInStep { get; set; }

    /// <summary>The seconds of the last swap of models with the peer; 0 before the first.</summary>
    public float SwapSeconds { get; set; }

    /// <summary>The number of the peer's last packets that this worker has ignored, because its own model has more steps.</summary>
    public int IgnoredPackets { get; set; }

    /// <summary>Whether the peer's last model was rejected as an outlier.</summary>
    public bool IsRejected { get; set; }

    /// <summary>Whether a failure of this peer was logged as a warning, so that its recovery should be logged too.</summary>
    public bool HasWarning { get; set; }

    /// <summary>The number of the exchange in which the peer was last tried. An exchange tries each peer once.</summary>
    public ulong TriedIn { get; set; }

    private PeerBackOff BackOff => _backOff ?? None;

    /// <summary>Returns the flow-control score; null while the peer is backed off.</summary>
    public double? ScoreIfAvailable(TimeSpan now)
    {
        lock (_lock)
            return BackOff.IsAvailable(now) ? BackOff.Score(now) : null;
    }

    /// <inheritdoc cref="PeerBackOff.HasDuplicateName"/>
    public bool HasDuplicateName(TimeSpan now)
    {
        lock (_lock)
            return BackOff.HasDuplicateName(now);
    }

    /// <summary>Records the start of a response.</summary>
    public void Answered(TimeSpan now, TimeSpan latency, bool isOnOwnConnection)
    {
        lock (_lock)
        {
            AnsweredAt = now;
            _estimate.Answered(latency);
            if (isOnOwnConnection)
            {
                HasAccepted = true;
                IsUnreachable = false;
            }
        }
    }

    /// <summary>Records that parameters have arrived.</summary>
    public void Received(long bytes, TimeSpan time)
    {
        lock (_lock)
        {
            _exchanges++;
            _bytesReceived += bytes;
            _estimate.Moved(bytes, time);
        }
    }

    /// <summary>Records that parameters have been sent.</summary>
    public void Sent(long bytes)
    {
        lock (_lock)
            _bytesSent += bytes;
    }

    /// <summary>Records a successful exchange.</summary>
    public void Succeeded(TimeSpan now)
    {
        lock (_lock)
            _backOff?.Succeeded(now);
    }

    /// <inheritdoc cref="PeerBackOff.Failed"/>
    public bool Failed(TimeSpan now, in Failure failure, TimeSpan cost, double jitter)
    {
        lock (_lock)
            return EnsureBackOff().Failed(now, failure, cost, jitter, MayBeStarting(now, failure));
    }

    /// <summary>Clears the failures from before the peer's address was known.</summary>
    public void ForgetFailures()
    {
        lock (_lock)
            _backOff = null;
    }

    /// <summary>Returns true if an unreachable peer may simply still be starting up.</summary>
    public bool MayBeStarting(TimeSpan now, in Failure failure) =>
        Incarnation == 0 && failure.Kind == FailureKind.Unreachable && now < TimeToStart;

    /// <summary>Records a goodbye, unless the peer has been restarted since. Returns true if it is the first; otherwise, false.</summary>
    public bool SaidGoodbye(TimeSpan now, ulong incarnation, double jitter)
    {
        lock (_lock)
        {
            if (BackOff.Left || KnowsOtherProcessThan(incarnation))
                return false;
            EnsureBackOff().SaidGoodbye(now, jitter);
            return true;
        }
    }

    /// <summary>
    /// Records a message of the peer. If it was restarted, had shut down or was unreachable, it is asked again at once. If it was only slow
    /// or sent bad data, its messages do not reset its back-off.
    /// </summary>
    public void MessageReceived(TimeSpan now, ulong incarnation, bool isRelayed = false)
    {
        lock (_lock)
        {
            bool isNewProcess = incarnation != Incarnation;
            if (isNewProcess)
            {
                // A restarted peer may have been unreachable only because it was not running.
                IsUnreachable = false;
                WasMetDirectly = !isRelayed;
            }
            else if (!isRelayed)
            {
                WasMetDirectly = true;
            }

            if (KnowsOtherProcessThan(incarnation))
                EnsureBackOff().Restarted(now, Incarnation, incarnation);
            _backOff?.MessageReceived(now, isNewProcess);
            Incarnation = incarnation;
            HeardAt = now;
            HungUpAt = TimeSpan.MinValue;
        }
    }

    /// <inheritdoc cref="LinkEstimate.Reached"/>
    public void Reached(ulong step, TimeSpan now)
    {
        lock (_lock)
            _estimate.Reached(step, now);
    }

    public PeerStatus StatusAs(WorkerAddress worker, TimeSpan now)
    {
        lock (_lock)
        {
            PeerBackOff backOff = BackOff;
            PeerState state = backOff.StateAt(now);
            return new(
                worker.Name, worker.Address, backOff.Score(now), state, backOff.LastFailure.Text, _bytesReceived, _bytesSent, _exchanges,
                backOff.Failures)
            {
                LastFailure = backOff.LastFailure.Kind,
                FailuresInARow = backOff.FailuresInARow,
                BadPayloads = backOff.BadPayloads,
                Latency = _estimate.Latency,
                Throughput = _estimate.Throughput,
            };
        }
    }

    private bool KnowsOtherProcessThan(ulong incarnation) => Incarnation != 0 && Incarnation != incarnation;

    private PeerBackOff EnsureBackOff() => _backOff ??= new();
}
