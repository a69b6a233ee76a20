using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>
/// Runs the exchange that a step starts: tries one peer after another until one accepts. After the first connection
/// timeout, connections are opened in the background, so that unresponsive addresses cause no further delay.
/// </summary>
internal sealed class StepExchange(
    RpcEndpoint endpoint, IExchange method, ReplicaClock clock, WorkerPolicies policies, StepResults results, Action ended)
{
    private const string NoPeers =
        "this worker has no peers, because it is the only one in its configuration. Add others under 'workers' or with AddPeer";
    private const string NoneConnected = "no peer is connected yet; connections are being opened in the background";
    private const string NoneAvailable = "no peer is available: all are down or waiting to be retried";

    private readonly GossipRule _rule =
        endpoint.Options.Rule ?? (endpoint.Options.Topology == Topology.Hosts ? new HostRule() : new RandomRule());

    private readonly Lock _lock = new();
    private readonly Dialer _dialer = new(endpoint);

    /// <summary>The peers with a request in progress: at most one for each <see cref="Run"/>.</summary>
    private readonly List<ulong> _asked = new(capacity: 2);
    private Run? _first, _second;
    private ulong _number;

    /// <summary>The time at which the last step has begun its exchange.</summary>
    private TimeSpan _dueSince;
    private string _whyNoneIsAvailable = NoneAvailable;

    /// <summary>Whether the exchange of this step, or of an earlier one, has not ended yet.</summary>
    public bool IsUnderWay => _first is { IsUnderWay: true } || _second is { IsUnderWay: true };

    /// <summary>Whether no exchange and no connection attempt is in progress, in either direction.</summary>
    public bool IsIdle => !IsUnderWay && _dialer.IsIdle && !method.IsAnswering;

    private bool MayAsk => endpoint is { IsClosing: false, IsEnding: false } && method.IsFree;

    /// <summary>
    /// Starts an exchange, and returns at its first wait. Does nothing if the previous exchange still blocks new ones.
    /// </summary>
    public void Begin()
    {
        Run run;
        lock (_lock)
        {
            _dueSince = endpoint.Now;
            if (IsUnderWay && !method.MayAskAgain)
                return;
            run = _first is { IsUnderWay: true } ? _second ??= new(this, endpoint, ended) : _first ??= new(this, endpoint, ended);
            if (run.IsUnderWay)
                return;
            run.IsUnderWay = true;
        }

        run.Begin();
    }

    /// <summary>Opens a connection for a later exchange.</summary>
    private void Connect(PeerRecord peer) => _dialer.Begin(peer, (failure, cost) =>
    {
        if (failure.Text is not null && !(peer.HasSaidGoodbye && failure.IsAway))
            Note(peer, Explain(peer, failure), cost);
    });

    /// <summary>
    /// Reports a peer that has never been reachable as <c>NoRoute</c>, because gossip also spreads the addresses of workers
    /// behind NAT.
    /// </summary>
    private Failure Explain(PeerRecord peer, in Failure failure) =>
        endpoint.Options.Discovery?.Gossip is not null && peer is { HasAccepted: false, IsUnreachable: true }
            ? new(FailureKind.NoRoute, $"there is no connection to {endpoint.NameOf(peer.Id)}: {failure.Text}")
            : failure;

    /// <summary>
    /// Runs the exchange of a step. If the link limits the fragment size, it runs exchanges back to back while training
    /// continues. Returns true if the last attempt succeeded.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> RunAsync()
    {
        while (true)
        {
            bool hasExchanged = await AskPeersAsync(Interlocked.Increment(ref _number)).ConfigureAwait(false);
            bool goesOn = endpoint is { IsEnding: false, IsClosing: false } && method.FillsLink;
            if ((goesOn ? policies.RetryPause(SinceStep()) : null) is not { } pause)
                return hasExchanged;
            if (!hasExchanged)
                await endpoint.PauseAsync(pause).ConfigureAwait(false);
        }
    }

    private TimeSpan SinceStep()
    {
        lock (_lock)
            return endpoint.Now - _dueSince;
    }

    /// <summary>Tries one peer after another. Returns true if an exchange succeeded.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> AskPeersAsync(ulong number)
    {
        TimeSpan end = endpoint.Now + endpoint.Deadline;

        // Bound the loop, because two concurrent runs overwrite each other's record of the peers that they have tried.
        for (int tried = 0; tried <= endpoint.Peers.Count && endpoint.Now < end; tried++)
        {
            if (Choose(number, out string? why) is not { } peer)
            {
                if (tried == 0 && why is not null)
                    Failed(null, new(FailureKind.None, why));
                return false;
            }

            if (!TryReserve(peer))
                continue;
            peer.IsDue = false;
            TimeSpan asked = endpoint.Now;
            Failure failure;
            try
            {
                failure = await method.ExchangeAsync(peer).ConfigureAwait(false);
                if (failure.Kind == FailureKind.OtherModel)
                    failure = await ExplainAsync(peer, failure).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                failure = (e as TransportException)?.Failure ?? endpoint.Unexpected(e);
            }

            Release(peer);
            if (endpoint.IsClosing)
                return false;
            if (!endpoint.ConnectsAhead)
                endpoint.Connections.Finished(peer);

            // A peer that has shut down does not listen any more. That is no failure.
            if (peer.HasSaidGoodbye && failure.IsAway)
                failure = new(FailureKind.Leaving, $"{endpoint.NameOf(peer.Id)} has shut down");
            Note(peer, failure, cost: endpoint.Now - asked);
            if (failure.Kind == FailureKind.None)
                return true;
            Failed(peer, failure);
            endpoint.ConnectsAhead |= failure.Kind == FailureKind.ConnectTimedOut;
        }

        return false;
    }

    /// <summary>Fetches the layout of a peer with a different model, to name the first difference in the failure.</summary>
    private async ValueTask<Failure> ExplainAsync(PeerRecord peer, Failure failure)
    {
        Response response =
            await endpoint.Client.AskAsync(peer, endpoint.Message(MessageType.LayoutRequest, peer.Id)).ConfigureAwait(false);
        if (!response.IsSuccess)
            return failure;
        using IncomingPayload body = response.Body!;
        string difference = ParameterLayout.TryDecode(body.AsSpan(), out ParameterLayout? theirs)
            ? endpoint.Layout!.FirstDifference(theirs!) ?? "the tensors match, but the fingerprints differ"
            : "its layout cannot be read";
        return new(FailureKind.OtherModel, $"{endpoint.Describe(peer.Id)} runs another model: {UntrustedText.Printable(difference)}");
    }

    /// <summary>Reserves a peer. Returns false if a request or connection attempt to it is already in progress.</summary>
    private bool TryReserve(PeerRecord peer)
    {
        if (_dialer.IsDialing(peer.Id))
            return false;
        lock (_lock)
        {
            if (_asked.Contains(peer.Id))
                return false;
            _asked.Add(peer.Id);
            return true;
        }
    }

    /// <summary>Releases the reservation made by <see cref="TryReserve"/>.</summary>
    private void Release(PeerRecord peer)
    {
        lock (_lock)
            _asked.Remove(peer.Id);
    }

    private bool IsConnected(PeerRecord peer) => !_dialer.IsDialing(peer.Id) && endpoint.Connections.Find(peer) is not null;

    /// <summary>Chooses a peer that this exchange has not tried yet. Returns null and a reason if there is none.</summary>
    private PeerRecord? Choose(ulong number, out string? why)
    {
        // A custom rule must not be bypassed, so call it until it returns a connected peer or null.
        bool isUsersRule = endpoint.Options.Rule is not null;
        for (int skipped = 0; isUsersRule || skipped < Connections.MaxConnecting; skipped++)
        {
            PeerRecord? peer = Draw(number, out why);
            if (peer is null && skipped > 0)
                break;
            if (peer is null || !endpoint.ConnectsAhead || IsConnected(peer))
                return peer;

            // In a large cluster, a random peer is rarely connected. Connect to it now, and use one that an earlier step
            // selected.
            peer.IsDue = true;
            Connect(peer);
            if (!isUsersRule && TakeConnected(isDue: true) is { } earlier)
                return earlier;
        }

        why = NoneConnected;
        return isUsersRule ? null : TakeConnected(isDue: false);
    }

    private PeerRecord? TakeConnected(bool isDue)
    {
        IEnumerable<PeerRecord> connected = endpoint.Connections.Kept().Where(peer => peer.IsDue == isDue && IsConnected(peer));
        return MayAsk ? connected.FirstOrDefault(endpoint.Peers.TryTake) : null;
    }

    private PeerRecord? Draw(ulong number, out string? why)
    {
        why = null;
        try
        {
            if (!MayAsk)
                return null;
            PeerRecord? peer = endpoint.Peers.Draw(_rule, endpoint.Now, number, clock.Round, out bool choseNone);
            if (peer is null && !choseNone)
                why = endpoint.Peers.Count == 0 ? NoPeers : _whyNoneIsAvailable;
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

    private void Note(PeerRecord peer, in Failure failure, TimeSpan cost)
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

        if (failure.Kind == FailureKind.TimedOut)
            peer.TimedOut(endpoint.Options.Timeout);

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

    private void Failed(PeerRecord? peer, in Failure failure)
    {
        results.Failed(peer is null ? null : endpoint.NameOf(peer.Id), failure, hasNeverMet: peer is { Incarnation: 0 });
    }

    /// <summary>A reusable slot for one exchange, which starts on the training thread and may end on any other.</summary>
    private sealed class Run(StepExchange exchange, RpcEndpoint endpoint, Action ended)
    {
        private ConfiguredValueTaskAwaitable<bool>.ConfiguredValueTaskAwaiter _running;
        private Action? _end;
        private volatile bool _isUnderWay;

        public bool IsUnderWay { get => _isUnderWay; set => _isUnderWay = value; }

        public void Begin() => endpoint.Dispatcher.Run(this, static run => run.Dispatch());

        [SuppressMessage("Reliability", "CA2012", Justification = "End takes the result, once. A Task would allocate in each step.")]
        private void Dispatch()
        {
            _running = exchange.RunAsync().ConfigureAwait(false).GetAwaiter();
            if (_running.IsCompleted)
                End();
            else
                _running.UnsafeOnCompleted(_end ??= End);
        }

        private void End()
        {
            try
            {
                _running.GetResult();
            }
            catch (Exception e)
            {
                // Log instead of throwing, because the training thread may be waiting for the exchange to end.
                endpoint.Unexpected(e);
            }

            _isUnderWay = false;
            ended();
        }
    }
}
