using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Reporting;

/// <summary>The results of the exchanges since the last step, for the result of <c>UpdateWait</c>.</summary>
internal sealed class StepResults(RpcEndpoint endpoint)
{
    private readonly Lock _lock = new();
    private UpdateResult? _own;
    private (IncomingResult Result, TimeSpan Age)? _incoming;

    /// <summary>Records an exchange that has changed this worker's state.</summary>
    /// <param name="link">The connection, with the peer's last header.</param>
    /// <param name="factor">The mixing factor.</param>
    /// <param name="began">The time of the request.</param>
    /// <param name="bytes">The number of bytes received.</param>
    /// <param name="isOwn">true if this worker has asked.</param>
    public void Averaged(Link link, double factor, TimeSpan began, long bytes, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        if (link.Record is { } peer)
            peer.Received(bytes, endpoint.Now - (isOwn ? peer.AnsweredAt : began));
        UpdateResult result = Of(theirs, factor, began, bytes);
        lock (_lock)
        {
            if (isOwn)
                _own = result;
            else
                _incoming = (new(result.Peer!, factor, theirs.Clock, theirs.Loss, bytes), result.Age);
        }
    }

    /// <summary>Records that a peer's model has replaced this worker's in the background.</summary>
    public void TookOver(in MessageHeader theirs, TimeSpan began, long bytes) => Set(Of(theirs, factor: 1, began, bytes));

    /// <summary>Records a packet of one-way messages that has been applied.</summary>
    public void Received(in MessageHeader theirs, long bytes)
    {
        endpoint.Peers.Record(theirs.Sender)?.Received(bytes, time: TimeSpan.Zero);
        lock (_lock)
        {
            long earlier = _incoming?.Result.Bytes ?? 0;
            _incoming = (new(endpoint.NameOf(theirs.Sender), Factor: 0, theirs.Clock, theirs.Loss, earlier + bytes), Age: default);
        }
    }

    /// <summary>Records the failure of this worker's last request.</summary>
    public void Failed(string? peer, in Failure failure, bool hasNeverMet = false)
    {
        // A peer that has never been reached may not have started yet, which is not a failure.
        bool hasNotStarted = hasNeverMet && failure.Kind == FailureKind.Unreachable;
        UpdateResult result = Nothing(hasNotStarted ? UpdateOutcome.NoPeer : failure.Outcome, failure.Sentence) with { Peer = peer };

        // Two requests can end in one step. Report the one that changed the model.
        lock (_lock)
            _own = _own is { Outcome: UpdateOutcome.Averaged } ? _own : result;
    }

    /// <summary>Records that no peer is connected, unless a failure already says why.</summary>
    public void NoPeer()
    {
        lock (_lock)
            _own ??= Nothing(UpdateOutcome.NoPeer, "no peer is connected");
    }

    /// <summary>Records a peer's model that was not averaged, although it has arrived.</summary>
    public void Rejected(in MessageHeader theirs, string reason) => Set(Rejection(theirs, reason));

    /// <summary>Returns the result of the step and clears it.</summary>
    /// <param name="isUnderWay">Whether an exchange was in progress just before this call.</param>
    public UpdateResult Take(bool isUnderWay)
    {
        lock (_lock)
        {
            UpdateResult result = _own ?? Nothing(isUnderWay ? UpdateOutcome.InProgress : UpdateOutcome.Skipped);
            if (_incoming is var (only, age) && result.Outcome != UpdateOutcome.Averaged)
            {
                result = new(UpdateOutcome.Averaged, only.Peer, only.Factor, only.PeerClock, only.PeerLoss, only.Bytes, default)
                {
                    Age = age,
                };
            }

            result = result with { Incoming = _incoming?.Result };
            (_own, _incoming) = (null, null);
            return result;
        }
    }

    public void Forget() => Take(isUnderWay: false);

    /// <summary>Returns the result of an exchange that this worker has begun.</summary>
    public UpdateResult Of(in MessageHeader theirs, double factor, TimeSpan began, long bytes)
    {
        TimeSpan transfer = endpoint.Now - began, age = TimeSpan.FromMicroseconds(Math.Min(theirs.AgeMicroseconds, 3.2e15)) + transfer;
        return new(UpdateOutcome.Averaged, endpoint.NameOf(theirs.Sender), factor, theirs.Clock, theirs.Loss, bytes, default)
        {
            Age = age,
            Transfer = transfer,
            HasFetched = true,
        };
    }

    /// <summary>Returns the result of a step in which a peer's model was not averaged, although it has arrived.</summary>
    public UpdateResult Rejection(in MessageHeader theirs, string reason) =>
        new(UpdateOutcome.Rejected, endpoint.NameOf(theirs.Sender), 0, theirs.Clock, theirs.Loss, 0, default) { Reason = reason };

    /// <summary>Returns the result of a step without an exchange.</summary>
    public static UpdateResult Nothing(UpdateOutcome outcome, string? reason = null) =>
        new(outcome, null, 0, 0, 0, 0, default) { Reason = reason };

    private void Set(in UpdateResult own)
    {
        lock (_lock)
            _own = own;
    }
}
