using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Handles each packet that arrives for a <see cref="OneWayMethod"/>: it applies the packet, ignores it, or starts to copy a peer's
/// model. The threads of the streams call it, concurrently with the training thread.
/// </summary>
internal sealed class PacketReceiver(
    WorkerContext context, ReplicaLedgers ledgers, WorkerPolicies policies, DecisionLog decisions, StepResults results,
    MethodRunner runner, Publisher publisher, AnchorDownload download, CopyDecision copies, PeerPresence presence)
{
    private static readonly Pool<Ledger> Ledgers = new(static () => new());

    /// <summary>The time before which this worker does not <see cref="RepeatLastLedger"/>.</summary>
    private long _nextRepeatTicks;

    /// <summary>The links to the peers; null if this worker no longer trains.</summary>
    private INeighbors? NeighborsInTraining => download.HasTrainingEnded ? null : runner.Neighbors;

    /// <summary>Handles a packet. Returns false if it is malformed.</summary>
    /// <param name="origin">The worker that has created it.</param>
    /// <param name="neighbor">The peer that has delivered it, which may only have forwarded it.</param>
    /// <param name="packet">The status of its origin, followed by the method's messages.</param>
    public bool Receive(ulong origin, PeerRecord neighbor, ReadOnlySpan<byte> packet)
    {
        Ledger ledger = Ledgers.Rent();
        try
        {
            var messages = new WireReader(packet);
            ModelInfo theirs = PacketFormat.ReadStatus(ref messages, ledger) with { Sender = origin };
            if (!PacketFormat.HasValidMessages(messages, runner.Blocks.Length))
                return false;
            presence.PacketArrived();
            if (!ledger.IsDone)
                RepeatLastLedger(origin);
            if (download.TryReceive(theirs, ledger, messages) is { } inCopy)
                return !inCopy.IsMalformed;

            ModelInfo own = policies.Annotate(ledgers.Info, ledgers.Step);
            if (download.IsModelLost)
                download.Begin(neighbor);

            // Staleness is judged before the ledgers merge, which would hide it.
            ExchangeAction action = Decide(own, theirs, ledger);

            // A forwarder's model may be as stale as this one. Once it is better, its own packets show that.
            if (action == ExchangeAction.Adopt && neighbor.Id == origin)
                download.Begin(neighbor);
            if (action != ExchangeAction.Average)
                return true;

            Reception reception = runner.Receive(origin, messages);
            Note(reception, own, theirs, ledger, packet.Length);
            return !reception.IsMalformed;
        }
        finally
        {
            Ledgers.Return(ledger);
        }
    }

    /// <summary>Sends the ledger again after this worker's last step, once per timeout, because a peer still trains.</summary>
    /// <remarks>That peer may have missed the last packet, and would then train on samples that have already been read.</remarks>
    private void RepeatLastLedger(ulong peer)
    {
        TimeSpan now = context.Now;
        if (download.HasTrainingEnded)
        {
            // After an outage, the peer's packets can arrive before there is a route to it.
            bool isDue = now.Ticks >= Volatile.Read(ref _nextRepeatTicks);
            if (!isDue || runner.Neighbors?.Reaches(peer) is not true)
                return;
            publisher.RepeatLedger();
        }

        // A packet during the training postpones the first repetition too, so that a normal end needs none.
        Volatile.Write(ref _nextRepeatTicks, (now + context.Options.Timeout).Ticks);
    }

    private ExchangeAction Decide(in ModelInfo own, in ModelInfo theirs, Ledger ledger)
    {
        if (!runner.HasAnchor || LoadIsolation.KeepsApart(own, theirs))
            return ExchangeAction.KeepOwn;
        return copies.Decide(own, theirs, ledger, NeighborsInTraining);
    }

    /// <summary>Counts the steps in a packet that the method has received, and reports the verdict of the outlier filter.</summary>
    private void Note(in Reception reception, in ModelInfo own, in ModelInfo theirs, Ledger ledger, int bytes)
    {
        if (reception.IsApplied)
        {
            if (NeighborsInTraining is { } neighbors)
                copies.Applied(neighbors);
            ledgers.Received(theirs, ledger, runner.Workers);
            policies.Averaged(theirs, peerStep: null);
            results.AddPacket(theirs, bytes);
            context.Peers.Record(theirs.Sender)?.MetInStep = ledgers.Step;
        }

        // A diverging peer has all of its own updates, but its model must not count as the most complete one.
        if (reception.IsSuspect)
            ledgers.Distrust(theirs.Sender);
        else if (reception.IsApplied)
            ledgers.Peers.Set(theirs.Sender, ledger, ledgers.Step);

        // A diverging peer has outliers only in some packets, and stays reported as rejected in between.
        if (reception.TimesUsual > 0 || (reception.IsApplied && !reception.IsSuspect))
        {
            var result = new CommitResult(reception.IsApplied ? CommitOutcome.Applied : CommitOutcome.Rejected, reception.TimesUsual);
            decisions.Exchanged(new(ExchangeAction.Average), own, theirs, result);
        }
    }
}
