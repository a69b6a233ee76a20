using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods;

/// <summary>Selects peers by the worker's rule, and records and reports how the attempts to reach them end.</summary>
internal sealed class PeerContacts(RpcEndpoint endpoint, ParameterLayout layout, ReplicaClock clock, StepResults results)
{
    private const string NoPeers =
        "this worker has no peers, because it is the only one in its configuration. Add others under 'workers' or with AddPeer";

    private const string NoneAvailable = "no peer is available: all are down or waiting to be retried";

    private readonly GossipRule _rule =
        endpoint.Options.Rule ?? (endpoint.Options.Topology == Topology.Hosts ? new HostRule() : new RandomRule());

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
            PeerRecord? peer = endpoint.Peers.Draw(_rule, endpoint.Now, exchange, clock.Round, out bool choseNone);
            why = peer is not null || choseNone ? null : endpoint.Peers.Count == 0 ? NoPeers : _whyNoneIsAvailable;
            return peer;
        }
        catch (Exception e)
        {
            // An exception of the user's rule fails this exchange, not the worker.
            why = $"the rule {_rule.GetType().Name} failed: {e.Message}; exchanges are skipped until it is fixed";
            endpoint.Log.Once("rule")?.FactorFailed(why);
            return null;
        }
    }

    /// <summary>Records the end of an attempt, also for the result of the step. Returns true if it has succeeded.</summary>
    public bool Ended(PeerRecord peer, Failure failure, TimeSpan cost)
    {
        // A peer that has shut down does not listen any more. That is no failure.
        if (peer.HasSaidGoodbye && failure.IsAway)
            failure = new(FailureKind.Leaving, $"{endpoint.NameOf(peer.Id)} has shut down");
        Note(peer, failure, cost);
        if (failure.Kind != FailureKind.None)
            Failed(peer, failure);
        return failure.Kind == FailureKind.None;
    }

    /// <summary>Reports a failure in the result of the step.</summary>
    public void Failed(PeerRecord? peer, in Failure failure) =>
        results.Failed(peer is null ? null : endpoint.NameOf(peer.Id), failure, hasNeverMet: peer is { Incarnation: 0 });

    /// <summary>
    /// Reports a peer that has never been reachable as <c>NoRoute</c>, because gossip also spreads the addresses of workers
    /// behind NAT.
    /// </summary>
    public Failure Explain(PeerRecord peer, in Failure failure) =>
        endpoint.Options.Discovery?.Gossip is not null && peer is { HasAccepted: false, IsUnreachable: true }
            ? new(FailureKind.NoRoute, $"there is no connection to {endpoint.NameOf(peer.Id)}: {failure.Text}")
            : failure;

    /// <summary>Fetches the layout of a peer with a different model, to name the first difference in the failure.</summary>
    public async ValueTask<Failure> ExplainAsync(PeerRecord peer, Failure failure)
    {
        long maxBytes = 4L * layout.EncodedLength + 64 * 1024;
        var request = new RawMessage(MessageType.LayoutRequest);
        if ((await endpoint.Client.GetAsync(peer, request, maxBytes).ConfigureAwait(false)).Value is not { } theirs)
            return failure;
        string difference = layout.FirstDifference(theirs) ?? "the tensors match, but the fingerprints differ";
        return new(FailureKind.OtherModel, $"{endpoint.Describe(peer.Id)} runs another model: {UntrustedText.Printable(difference)}");
    }

    /// <summary>Updates the peer's score and back-off, and logs the first failure of each kind.</summary>
    public void Note(PeerRecord peer, in Failure failure, TimeSpan cost)
    {
        if (failure.Kind is FailureKind.Busy)
            return;
        bool isFirstOfKind = false;
        if (failure.Kind == FailureKind.None)
        {
            peer.Succeeded(endpoint.Now);
        }
        else
        {
            isFirstOfKind = peer.Failed(endpoint.Now, failure, cost, endpoint.Peers.NextRandom());
            _whyNoneIsAvailable = $"{NoneAvailable}. Last failure: {failure.Sentence}";
        }

        if (isFirstOfKind)
        {
            LogFailure(peer, failure);
        }
        else if (failure.Kind == FailureKind.None && peer.HasWarning)
        {
            peer.HasWarning = false;
            endpoint.Log.PeerRecovered(endpoint.NameOf(peer.Id));
        }
    }

    private void LogFailure(PeerRecord peer, in Failure failure)
    {
        string name = endpoint.NameOf(peer.Id);
        if (peer.MayBeStarting(endpoint.Now, failure))
        {
            endpoint.Log.PeerHasNotStarted(name, failure.Text);
        }
        else if (failure.IsNormal)
        {
            endpoint.Log.PeerNotAvailable(name, failure.Kind, failure.Sentence);
        }
        else
        {
            peer.HasWarning = true;
            endpoint.Log.PeerFailed(name, failure.Kind, failure.Sentence);
        }
    }
}
