using Dpwa.Monitoring;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Merges the records that peers send, and rejects peers that belong to a different run.</summary>
/// <remarks>The worker's request handler calls it on the thread of the connection on which a message has arrived.</remarks>
internal sealed class HeartbeatReceiver(
    RpcEndpoint endpoint,
    SharedMembership shared,
    OwnHeader ownHeader,
    PeerExperiments experiments,
    PeerLiveness liveness,
    LifetimeCounts lifetime,
    HeartbeatPacing pacing,
    HeartbeatSender sender)
{
    private volatile PreviousRun? _previous;

    /// <summary>Called after each heartbeat once the membership table says that the final model has been saved.</summary>
    public required Action HeardOfSaves { get; init; }

    /// <summary>Checks the sender of a link's last message. If it belongs to this run, the two agree on the run's ID.</summary>
    /// <returns>The reason to reject the sender; null if it belongs to this run.</returns>
    public RefusalReason? Admit(Link link) =>
        shared.Use((Receiver: this, Link: link), static (table, call) => call.Receiver.AdmitTo(table, call.Link));

    /// <summary>
    /// Merges the membership table in the heartbeat or goodbye that has just arrived, and replies if the peer expects it.
    /// </summary>
    /// <exception cref="TransportException">The membership table is invalid.</exception>
    public void Received(Link link)
    {
        // The training thread may begin the next run at any time, so remember the run to which the sender was admitted.
        (MembershipTable table, RefusalReason? refusal) = shared.Use(current => (current, AdmitTo(current, link)));
        if (refusal is null)
            MergeInto(table, link);
        if (table.Saved is not null)
            HeardOfSaves();
        if (refusal is not null)
            LogRejection(link, refusal.Value);
        if (link.Message.Type == MessageType.Heartbeat)
        {
            byte[] reply = refusal is null ? sender.Encode(MessageType.HeartbeatReply) : ReplyToOtherRun(SenderHeader.Of(link));
            link.SendHeartbeat(reply, expectsReply: false);
        }

        if (pacing.HasUrgentChange)
            sender.Wake();
        else
            shared.NotifyChanged();
    }

    /// <summary>Keeps the last heartbeat of a run, for peers that still wait for that run to end.</summary>
    public void RememberRun(RunId id, byte[] lastHeartbeat) => _previous = new(id, lastHeartbeat);

    private RefusalReason? AdmitTo(MembershipTable table, Link link)
    {
        Envelope message = link.Message.Envelope;
        var theirs = SenderHeader.Of(link);

        // A sender that is not a peer can only read the model.
        RefusalReason? ofExperiment = link.Worker is null ? null : experiments.RefusalOf(message.Sender, theirs);
        RefusalReason? refusal = ownHeader.Meet(theirs, table.Knows(message.Sender, message.Incarnation), ofExperiment);
        if (refusal is null && liveness.IsTracking && table.HasRestarted(message.Sender, message.Incarnation))
            MarkRestarted(message.Sender);

        // In a sweep, a peer may still be in the previous trial. Wait for it, or it would never catch up with this worker.
        bool isOneRunBehind = theirs.Run.Value != 0 && theirs.Run.NextNumber == ownHeader.Id.Number;
        if (isOneRunBehind && message.Type != MessageType.Goodbye)
            table.MarkComing(message.Sender);
        if (refusal is RefusalReason.OtherModel or RefusalReason.OtherTerms or RefusalReason.OtherExperiment)
            Exclude(message.Sender);
        return refusal;
    }

    // These two are methods so that AdmitTo, which runs for every request, allocates no closure.
    private void MarkRestarted(ulong peer) => shared.Edit(table => table.MarkRestarted(peer));

    private void Exclude(ulong peer) => shared.Edit(table => table.Exclude(peer));

    private void MergeInto(MembershipTable table, Link link)
    {
        if (link.Message.Fields.Rest.IsEmpty)
            return;
        MembershipMessage theirs = MembershipFormat.TryDecode(link.Message.Fields.Rest)
            ?? throw new TransportException(new Failure(FailureKind.Protocol, $"{link.PeerName} sent an invalid heartbeat"));
        sender.Start();
        shared.Edit(current =>
        {
            bool isUrgent = table.Merge(theirs);
            if (isUrgent)
                pacing.AddUrgentChange();
            if (table == current)
                lifetime.MarkBegunBy(endpoint.Now - theirs.Age);
        });
    }

    private byte[] ReplyToOtherRun(in SenderHeader theirs)
    {
        if (_previous is { } previous && previous.Id.Meet(theirs.Run, isKnown: false) is not null)
            return previous.LastHeartbeat;

        // The reply needs no table, because its header is enough for the peer to see why it was rejected.
        return endpoint.Encode(new RawMessage(MessageType.HeartbeatReply), to: 0);
    }

    /// <summary>Logs a rejected peer. A peer with a different model is reported elsewhere, with the tensor that differs.</summary>
    private void LogRejection(Link link, RefusalReason refusal)
    {
        Failure failure = MessageChecks.OfRefusal(link, refusal);
        if (refusal != RefusalReason.OtherModel && !failure.IsNormal)
            endpoint.Log.Once("other run", failure.Text)?.PeerIsInOtherRun(failure.Sentence);
    }

    private sealed record PreviousRun(RunId Id, byte[] LastHeartbeat);
}
