using Dpwa.Configuration;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods;

/// <summary>Selects peers by the worker's rule, and records and reports how the attempts to reach them end.</summary>
/// <remarks>
/// All methods share this class, so that they treat failing peers alike. An exchange takes a number from
/// <see cref="NextExchange"/>, draws peers with it, and reports each outcome to <see cref="Ended"/>. A failure goes to the
/// peer's record and to the result of the step. Only the first of its kind is logged, and a peer that may still be starting
/// is not reported as failed.
/// </remarks>
internal sealed class PeerContacts(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, ParameterLayout layout, ReplicaLedgers ledgers, StepResults results)
    : IContactLog
{
    private const string NoPeers =
        "this worker has no peers, because it is the only one in its configuration. Add others under 'workers'";

    private const string NoneAvailable = "no peer is available: all are down or waiting to be retried";

    private readonly GossipRule _rule = context.Options.Rule ?? new RandomRule();

    private string _whyNoneIsAvailable = NoneAvailable;
    private ulong _exchanges;

    /// <summary>Returns the number of a new exchange, which tries each peer once.</summary>
    public ulong NextExchange() => Interlocked.Increment(ref _exchanges);

    /// <summary>
    /// Selects a peer that an exchange has not tried yet. Returns null if there is none, with a reason unless the rule skips.
    /// </summary>
    public PeerRecord? Draw(ulong exchange, out string? why)
    {
        try
        {
            PeerRecord? peer = context.Peers.Draw(_rule, context.Now, exchange, ledgers.Step, out bool choseNone);
            why = null;
            if (peer is null && !choseNone)
                why = context.Peers.Count == 0 ? NoPeers : _whyNoneIsAvailable;
            return peer;
        }
        catch (Exception e)
        {
            // An exception of the user's rule fails this exchange, not the worker.
            why = $"the rule {_rule.GetType().Name} failed: {e.Message}; exchanges are skipped until it is fixed";
            context.Log.Once("rule")?.FactorFailed(why);
            return null;
        }
    }

    public bool Ended(PeerRecord peer, Failure failure, TimeSpan cost)
    {
        // A peer that has shut down does not listen any more. That is no failure.
        if (peer.HasSaidGoodbye && failure.IsAway)
            failure = new(FailureKind.Leaving, $"{context.NameOf(peer.Id)} has shut down");
        Note(peer, failure, cost);
        if (failure.Kind != FailureKind.None)
            Failed(peer, failure);
        return failure.Kind == FailureKind.None;
    }

    /// <summary>Reports a failure in the result of the step.</summary>
    public void Failed(PeerRecord? peer, in Failure failure) =>
        results.AddFailure(peer is null ? null : context.NameOf(peer.Id), failure, hasNeverMet: peer is { Incarnation: 0 });

    public async ValueTask<Failure> ExplainAsync(PeerRecord peer, Failure failure)
    {
        if (failure.Kind == FailureKind.OtherModel)
            return await CompareLayoutsAsync(peer, failure).ConfigureAwait(false);

        // Gossip also spreads the addresses of workers behind NAT, so a peer that has never accepted a connection need not be down.
        // Only in a run with a token may such an address lead to a stranger in another private network.
        bool hasOtherKey = failure.Kind == FailureKind.NotAuthenticated && !context.Options.HasToken;
        if (context.Options.Discovery?.Gossip is not null && !hasOtherKey && peer is { HasAccepted: false, IsUnreachable: true })
            return new(FailureKind.NoRoute, $"there is no connection to {context.NameOf(peer.Id)}: {failure.Text}");
        return failure;
    }

    /// <summary>Fetches the layout of a peer that has another model, and names the first difference if that succeeds.</summary>
    private async ValueTask<Failure> CompareLayoutsAsync(PeerRecord peer, Failure failure)
    {
        long maxBytes = 4L * layout.EncodedLength + 64 * 1024;
        var request = new RawMessage(MessageType.LayoutRequest);
        if ((await transport.GetAsync(peer, request, maxBytes).ConfigureAwait(false)).Value is not { } theirs)
            return failure;
        string difference = layout.FirstDifference(theirs) ?? "the tensors match, but the fingerprints differ";
        return new(FailureKind.OtherModel, $"{context.Describe(peer.Id)} runs another model: {UntrustedText.Printable(difference)}");
    }

    public void Note(PeerRecord peer, in Failure failure, TimeSpan cost = default)
    {
        if (failure.Kind is FailureKind.Busy)
            return;
        if (failure.Kind == FailureKind.None)
        {
            NoteSuccess(peer);
            return;
        }

        bool isFirstOfKind = peer.Failed(context.Now, failure, cost, context.Peers.NextRandom());
        _whyNoneIsAvailable = $"{NoneAvailable}. Last failure: {failure.Sentence}";
        if (isFirstOfKind)
            LogFailure(peer, failure);
    }

    private void NoteSuccess(PeerRecord peer)
    {
        peer.Succeeded(context.Now);
        if (!peer.HasWarning)
            return;
        peer.HasWarning = false;
        context.Log.PeerRecovered(context.NameOf(peer.Id));
    }

    private void LogFailure(PeerRecord peer, in Failure failure)
    {
        string name = context.NameOf(peer.Id);
        if (peer.MayBeStarting(context.Now, failure) || heartbeats.Liveness.IsStarting(name))
        {
            context.Log.PeerHasNotStarted(name, failure.Text);
        }
        else if (failure.IsNormal)
        {
            context.Log.PeerNotAvailable(name, failure.Kind, failure.Sentence);
        }
        else if (failure.Kind == FailureKind.OtherRun)
        {
            // A heartbeat may have reported the same difference already.
            context.Log.Once("other run", failure.Text)?.PeerIsInOtherRun(failure.Sentence);
        }
        else
        {
            peer.HasWarning = true;
            context.Log.PeerFailed(name, failure.Kind, failure.Sentence);
        }
    }
}
