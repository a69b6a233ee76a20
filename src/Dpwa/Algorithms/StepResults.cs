using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The results of the exchanges since the last step, for the result of <c>UpdateWait</c>. The caller of each method holds
/// <see cref="RpcEndpoint.Gate"/>.
/// </summary>
internal sealed class StepResults(Worker worker)
{
    private UpdateResult? _own;
    private (IncomingResult Result, TimeSpan Age)? _incoming;

    /// <summary>Notes an exchange that has changed this worker's state.</summary>
    /// <param name="link">The connection, with the peer's last header.</param>
    /// <param name="factor">The mixing factor.</param>
    /// <param name="began">The time of the request.</param>
    /// <param name="bytes">The number of bytes received.</param>
    /// <param name="isOwn">true if this worker has asked.</param>
    public void Averaged(Link link, double factor, TimeSpan began, long bytes, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        if (link.Record is { } peer)
            peer.Received(bytes, worker.Now - (isOwn ? peer.AnsweredAt : began));
        UpdateResult result = Of(theirs, factor, began, bytes);
        if (isOwn)
            _own = result;
        else
            _incoming = (new(result.Peer!, factor, theirs.Clock, theirs.Loss, bytes), result.Age);
    }

    /// <summary>Notes the end of a takeover in the background.</summary>
    public void Ended(in MessageHeader theirs, in ExchangePlan plan, in CommitResult result, TimeSpan began) => _own = result.IsApplied
        ? Of(theirs, plan.Factor, began, plan.Range.Length)
        : Rejection(theirs, worker.Decisions.WhyNotApplied(theirs, result));

    /// <summary>Notes the failure of this worker's last request.</summary>
    public void Failed(string? peer, in Failure failure, bool hasNeverMet = false)
    {
        // A step may see the end of two requests, and the one that has changed the model matters more.
        if (_own is { Outcome: UpdateOutcome.Averaged })
            return;

        // Workers do not all start at the same moment.
        bool hasNotStarted = hasNeverMet && failure.Kind == FailureKind.Unreachable;
        _own = Nothing(hasNotStarted ? UpdateOutcome.NoPeer : failure.Outcome, failure.Sentence) with { Peer = peer };
    }

    /// <summary>Notes a peer's model that was not averaged, although it has arrived.</summary>
    public void Rejected(in MessageHeader theirs, string reason) => _own = Rejection(theirs, reason);

    /// <summary>Returns the result of the step, and forgets it.</summary>
    public UpdateResult Take()
    {
        UpdateResult result = _own ?? Nothing(worker.Exchange.IsUnderWay ? UpdateOutcome.InProgress : UpdateOutcome.Skipped);
        if (_incoming is var (only, age) && result.Outcome != UpdateOutcome.Averaged)
            result = new(UpdateOutcome.Averaged, only.Peer, only.Factor, only.PeerClock, only.PeerLoss, only.Bytes, default) { Age = age };
        result = result with { Incoming = _incoming?.Result };

        Forget();
        return result;
    }

    public void Forget() => (_own, _incoming) = (null, null);

    /// <summary>Returns the result of an exchange that this worker has begun.</summary>
    public UpdateResult Of(in MessageHeader theirs, double factor, TimeSpan began, long bytes)
    {
        TimeSpan transfer = worker.Now - began, age = TimeSpan.FromMicroseconds(Math.Min(theirs.AgeMicroseconds, 3.2e15)) + transfer;
        return new(UpdateOutcome.Averaged, worker.NameOf(theirs.Sender), factor, theirs.Clock, theirs.Loss, bytes, default)
        {
            Age = age,
            Transfer = transfer,
            HasFetched = true,
        };
    }

    /// <summary>Returns the result of a step in which a peer's model was not averaged, although it has arrived.</summary>
    public UpdateResult Rejection(in MessageHeader theirs, string reason) =>
        new(UpdateOutcome.Rejected, worker.NameOf(theirs.Sender), 0, theirs.Clock, theirs.Loss, 0, default) { Reason = reason };

    /// <summary>Returns the result of a step without an exchange.</summary>
    public static UpdateResult Nothing(UpdateOutcome outcome, string? reason = null) =>
        new(outcome, null, 0, 0, 0, 0, default) { Reason = reason };
}
