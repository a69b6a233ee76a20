using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The exchange that a step begins: asks one peer after the other until one takes part. It waits only once for an address at which
/// nothing answers: from then on, connections are opened in the background.
/// </summary>
internal sealed class StepExchange(Worker worker)
{
    /// <summary>
    /// The number of peers without new parameters after which an exchange ends, so that a worker that is much faster than its peers
    /// does not ask all of them in each step.
    /// </summary>
    private const int MaxUnchanged = 4;

    private const string NoPeers =
        "there are no peers: this worker is the only one in its configuration; add others under 'nodes' or with AddPeer";
    private const string NoneConnected = "no peer is connected yet: connections are being opened in the background";
    private const string NoneAvailable = "no peer is available: all are down or waiting to be retried";

    private readonly GossipRule _rule =
        worker.Options.Rule ?? (worker.Options.Topology == Topology.Hosts ? new HostRule() : new RandomRule());

    private readonly HashSet<ulong> _connecting = [];

    /// <summary>The peers that the two runs and a takeover are asking.</summary>
    private readonly List<ulong> _asked = new(capacity: 2);
    private Run? _first, _second;
    private ulong _number;

    /// <summary>Whether the last step is still owed its exchange, and when it began.</summary>
    private bool _isDue;
    private TimeSpan _dueSince;
    private string _whyNoneIsAvailable = NoneAvailable;

    /// <summary>Whether the exchange of this step, or of an earlier one, has not ended yet.</summary>
    public bool IsUnderWay => _first is { IsUnderWay: true } || _second is { IsUnderWay: true };

    /// <summary>Whether no exchange and no connection attempt is in progress, in either direction.</summary>
    public bool IsIdle
    {
        get
        {
            lock (worker.Gate)
                return !IsUnderWay && _connecting.Count == 0 && !worker.Method!.IsAnswering;
        }
    }

    private bool MayAsk => worker is { IsClosing: false, IsFinal: false, Method.IsFree: true };

    /// <summary>Begins an exchange, and returns when that waits for its peer. Does nothing while the last one still counts.</summary>
    public void Begin()
    {
        lock (worker.Gate)
        {
            (_dueSince, _isDue) = (worker.Now, true);
            if (IsUnderWay && !worker.Method!.MayAskAgain)
                return;
        }

        Run run = _first is { IsUnderWay: true } ? _second ??= new(this, worker) : _first ??= new(this, worker);
        if (!run.IsUnderWay)
            run.Begin();
    }

    /// <summary>Opens a connection for a later exchange. It sends a ping, because peers close connections without a request.</summary>
    private async Task ConnectAsync(PeerRecord peer)
    {
        lock (worker.Gate)
        {
            if (_connecting.Count == Connections.MaxConnecting || _asked.Contains(peer.Id) || !_connecting.Add(peer.Id))
                return;
        }

        TimeSpan began = worker.Now;
        Response pong = await worker.Client.AskAsync(peer, worker.Message(MessageType.Ping, peer.Id)).ConfigureAwait(false);
        pong.Body?.Dispose();
        lock (worker.Gate)
            _connecting.Remove(peer.Id);
        if (!pong.IsSuccess && !(peer.Left && pong.Failure.IsAway))
            Note(peer, Explain(peer, pong.Failure), cost: worker.Now - began);
    }

    /// <summary>With gossip, workers also learn the addresses of those behind a router, at which no peer can be reached.</summary>
    private Failure Explain(PeerRecord peer, in Failure failure) =>
        worker.Discovery is not null && peer is { HasAccepted: false, IsUnreachable: true }
            ? new(FailureKind.NoRoute, $"there is no connection with {worker.NameOf(peer.Id)}: {failure.Text}")
            : failure;

    /// <summary>
    /// Carries out the exchange of a step. If the link limits the fragments, each step counts: a worker that is busy, or finds its peers
    /// busy, then tries again until the next one. Returns whether the last try has succeeded.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> RunAsync()
    {
        while (true)
        {
            ulong number;
            lock (worker.Gate)
                (number, _isDue) = (++_number, false);
            bool hasExchanged = await AskPeersAsync(number).ConfigureAwait(false);
            TimeSpan? pause;
            lock (worker.Gate)
            {
                bool isOwed = (!hasExchanged || _isDue) && worker is { IsFinal: false, IsClosing: false, Method.IsWorthRetry: true };
                pause = isOwed ? worker.Policies!.Fragments.RetryPause(worker.Now - _dueSince) : null;
            }

            if (pause is null)
                return hasExchanged;
            await worker.PauseAsync(pause.Value).ConfigureAwait(false);
        }
    }

    /// <summary>Asks one peer after the other. Returns whether one has taken part.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> AskPeersAsync(ulong number)
    {
        TimeSpan end = worker.Now + worker.Deadline;
        for (int tried = 0, unchanged = 0; worker.Now < end && unchanged < MaxUnchanged; tried++)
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
            TimeSpan asked = worker.Now;
            Failure failure;
            try
            {
                failure = await worker.Method!.ExchangeAsync(peer).ConfigureAwait(false);
                if (failure.Kind == FailureKind.OtherModel)
                    failure = await ExplainAsync(peer, failure).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                failure = (e as TransportException)?.Failure ?? worker.Unexpected(e);
            }

            Release(peer);
            if (worker.IsClosing)
                return false;
            if (!worker.ConnectsAhead)
                worker.Connections.Finished(peer);

            // A peer that has shut down does not listen any more. That is no failure.
            if (peer.Left && failure.IsAway)
                failure = new(FailureKind.Leaving, $"{worker.NameOf(peer.Id)} has shut down");
            Note(peer, failure, cost: worker.Now - asked);
            if (failure.Kind == FailureKind.None)
                return true;
            Failed(peer, failure);
            worker.ConnectsAhead |= failure.Kind == FailureKind.ConnectTimedOut;
            unchanged += failure.Kind == FailureKind.NothingNewer ? 1 : 0;
        }

        return false;
    }

    /// <summary>Asks a peer that trains another model where the two differ.</summary>
    private async ValueTask<Failure> ExplainAsync(PeerRecord peer, Failure failure)
    {
        Response response = await worker.Client.AskAsync(peer, worker.Message(MessageType.LayoutRequest, peer.Id)).ConfigureAwait(false);
        if (!response.IsSuccess)
            return failure;
        using IncomingPayload body = response.Body!;
        string difference = ParameterLayout.TryDecode(body.AsSpan(), out ParameterLayout? theirs)
            ? worker.Layout!.FirstDifference(theirs!) ?? "the layouts agree but their fingerprints do not"
            : "its layout cannot be read";
        return new(FailureKind.OtherModel, $"{worker.Describe(peer.Id)} runs another model: {UntrustedText.Printable(difference)}");
    }

    /// <summary>Returns false if this worker is already asking a peer, so that the request would have to wait.</summary>
    public bool TryReserve(PeerRecord peer)
    {
        lock (worker.Gate)
        {
            if (_asked.Contains(peer.Id) || _connecting.Contains(peer.Id))
                return false;
            _asked.Add(peer.Id);
            return true;
        }
    }

    /// <summary>Ends what <see cref="TryReserve"/> has begun.</summary>
    public void Release(PeerRecord peer)
    {
        lock (worker.Gate)
            _asked.Remove(peer.Id);
    }

    private bool IsConnected(PeerRecord peer)
    {
        lock (worker.Gate)
            return !_connecting.Contains(peer.Id) && worker.Connections.Find(peer) is not null;
    }

    /// <summary>Chooses a peer that this exchange has not tried yet. Returns null and a reason if there is none.</summary>
    private PeerRecord? Choose(ulong number, out string? why)
    {
        // The user's rule alone decides, so it is asked until it names a connected peer or none.
        bool isUsersRule = worker.Options.Rule is not null;
        for (int skipped = 0; isUsersRule || skipped < Connections.MaxConnecting; skipped++)
        {
            PeerRecord? peer = Draw(number, out why);
            if (peer is null && skipped > 0)
                break;
            if (peer is null || !worker.ConnectsAhead || IsConnected(peer))
                return peer;

            // In a large cluster, a drawn peer is hardly ever connected. So each step takes one that an earlier step has drawn.
            peer.IsDue = true;
            _ = ConnectAsync(peer);
            if (!isUsersRule && TakeConnected(isDue: true) is { } earlier)
                return earlier;
        }

        why = NoneConnected;
        return isUsersRule ? null : TakeConnected(isDue: false);
    }

    private PeerRecord? TakeConnected(bool isDue)
    {
        lock (worker.Gate)
        {
            IEnumerable<PeerRecord> connected = worker.Connections.Kept.Where(peer => peer.IsDue == isDue && IsConnected(peer));
            return MayAsk ? connected.FirstOrDefault(worker.Peers.TryTake) : null;
        }
    }

    private PeerRecord? Draw(ulong number, out string? why)
    {
        why = null;
        try
        {
            lock (worker.Gate)
            {
                if (!MayAsk)
                    return null;
                PeerRecord? peer = worker.Peers.Draw(_rule, worker.Now, number, worker.Round, out bool choseNone);
                if (peer is null && !choseNone)
                    why = worker.Peers.Count == 0 ? NoPeers : _whyNoneIsAvailable;
                return peer;
            }
        }
        catch (Exception e)
        {
            // An exception of the user's rule fails this exchange, not the worker.
            why = $"the rule {_rule.GetType().Name} failed: {e.Message}; there are no exchanges until it is fixed";
            worker.Log.Once("rule")?.FactorFailed(why);
            return null;
        }
    }

    private void Note(PeerRecord peer, in Failure failure, TimeSpan cost)
    {
        if (failure.Kind is FailureKind.Busy or FailureKind.NothingNewer)
            return;
        Failure before;
        bool isFirstOfKind = false, hasRecovered = false;
        lock (worker.Gate)
        {
            before = peer.LastFailure;
            if (failure.Kind == FailureKind.None)
            {
                hasRecovered = peer.Succeeded(worker.Now);
            }
            else
            {
                isFirstOfKind = peer.Failed(worker.Now, failure, cost, worker.Random);
                _whyNoneIsAvailable = $"{NoneAvailable}; the last failure: {failure.Sentence}";
            }

            if (failure.Kind == FailureKind.TimedOut)
                peer.Estimate.TimedOut(worker.Options.Timeout);
        }

        if (isFirstOfKind && peer.MayBeStarting(worker.Now, failure))
            worker.Log.PeerHasNotStarted(worker.NameOf(peer.Id), failure.Text);
        else if (isFirstOfKind && failure.IsNormal)
            worker.Log.PeerNotAvailable(worker.NameOf(peer.Id), failure.Kind, failure.Sentence);
        else if (isFirstOfKind)
            worker.Log.PeerFailed(worker.NameOf(peer.Id), failure.Kind, failure.Sentence);
        else if (hasRecovered && !before.IsNormal)
            worker.Log.PeerRecovered(worker.NameOf(peer.Id));
    }

    private void Failed(PeerRecord? peer, in Failure failure)
    {
        lock (worker.Gate)
            worker.Results.Failed(peer is null ? null : worker.NameOf(peer.Id), failure, hasNeverMet: peer is { Incarnation: 0 });
    }

    /// <summary>One exchange at a time, from its beginning on the trainer's thread to its end on any other.</summary>
    private sealed class Run(StepExchange exchange, Worker worker)
    {
        private ConfiguredValueTaskAwaitable<bool>.ConfiguredValueTaskAwaiter _running;
        private Action? _end;
        private volatile bool _isUnderWay;

        public bool IsUnderWay => _isUnderWay;

        [SuppressMessage("Reliability", "CA2012", Justification = "End takes the result, once. A Task would allocate in each step.")]
        public void Begin()
        {
            _isUnderWay = true;
            lock (worker.Dispatching)
            {
                _running = exchange.RunAsync().ConfigureAwait(false).GetAwaiter();
                if (_running.IsCompleted)
                    End();
                else
                    _running.UnsafeOnCompleted(_end ??= End);
            }
        }

        private void End()
        {
            try
            {
                _running.GetResult();
            }
            catch (Exception e)
            {
                // The trainer may wait for the end.
                worker.Unexpected(e);
            }

            _isUnderWay = false;
            worker.Changed?.Invoke();
        }
    }
}
