using Dpwa.Execution;
using Dpwa.Progress;

namespace Dpwa.Methods;

/// <summary>The result of the next <c>UpdateWait</c>: the last exchange that has changed the model, or else the last failure.</summary>
/// <remarks>
/// Exchanges end in the background, so a step may see none or several, but the program gets exactly one result. Any thread
/// may record an outcome here. The training thread collects it with <see cref="Take"/> at the end of the step.
/// </remarks>
internal sealed class StepResults(WorkerContext context)
{
    /// <summary>About a century. The age that a peer reports is capped at this, so that it fits a TimeSpan.</summary>
    private const double MaxAgeMicroseconds = 3.2e15;

    private readonly Lock _lock = new();
    private UpdateResult? _result;

    /// <summary>Records an exchange.</summary>
    public void Add(in UpdateResult result)
    {
        lock (_lock)
        {
            bool hasAveraged = _result is { Outcome: UpdateOutcome.Averaged };
            if (!hasAveraged || result.Outcome == UpdateOutcome.Averaged)
                _result = result;
        }
    }

    /// <summary>
    /// Records a packet of one-way messages that has been applied, also for its peer. The bytes of a step's packets add up.
    /// </summary>
    public void AddPacket(in ModelInfo theirs, long bytes)
    {
        context.Peers.Record(theirs.Sender)?.Received(bytes, time: TimeSpan.Zero);
        UpdateResult result = Of(theirs, factor: 0, context.Now, bytes);
        lock (_lock)
            _result = result with { Bytes = bytes + (_result?.Bytes ?? 0) };
    }

    /// <summary>Records the failure of this worker's last request.</summary>
    public void AddFailure(string? peer, in Failure failure, bool hasNeverMet = false)
    {
        // A peer that has never been reached may not have started yet, which is not a failure.
        bool hasNotStarted = hasNeverMet && failure.Kind == FailureKind.Unreachable;
        Add(Nothing(hasNotStarted ? UpdateOutcome.NoPeer : failure.Outcome, failure.Sentence) with { Peer = peer });
    }

    /// <summary>Returns the result of the step and clears it.</summary>
    /// <param name="otherwise">The result if nothing has been recorded.</param>
    public UpdateResult Take(in UpdateResult otherwise)
    {
        lock (_lock)
        {
            UpdateResult result = _result ?? otherwise;
            _result = null;
            return result;
        }
    }

    /// <summary>Returns the result of an exchange that has begun at a time, and has changed the model.</summary>
    public UpdateResult Of(in ModelInfo theirs, double factor, TimeSpan began, long bytes)
    {
        TimeSpan transfer = context.Now - began;
        TimeSpan age = TimeSpan.FromMicroseconds(Math.Min(theirs.AgeMicroseconds, MaxAgeMicroseconds)) + transfer;
        return new(UpdateOutcome.Averaged, context.NameOf(theirs.Sender), factor, theirs.Clock, theirs.Loss, bytes, Waited: TimeSpan.Zero)
        {
            Age = age,
            Transfer = transfer,
        };
    }

    /// <summary>Returns the result of a step in which a peer's model was not averaged, although it has arrived.</summary>
    public UpdateResult Rejection(in ModelInfo theirs, string reason) =>
        new(UpdateOutcome.Rejected, context.NameOf(theirs.Sender), Factor: 0, theirs.Clock, theirs.Loss, Bytes: 0, Waited: TimeSpan.Zero)
        {
            Reason = reason,
        };

    /// <summary>Returns the result of a step without an exchange.</summary>
    public static UpdateResult Nothing(UpdateOutcome outcome = UpdateOutcome.Skipped, string? reason = null) =>
        new(outcome, Peer: null, Factor: 0, PeerClock: 0, PeerLoss: 0, Bytes: 0, Waited: TimeSpan.Zero) { Reason = reason };
}
