using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods.Pairwise;

/// <summary>
/// Runs the exchange that a step starts: tries one peer after another until one accepts. After the first connection
/// timeout, connections are opened in the background, so that unresponsive addresses cause no further delay.
/// </summary>
/// <remarks>
/// AD-PSGD and the pull method both need one partner for a step. They call <see cref="Begin"/>, and supply the exchange
/// itself as an <see cref="IExchange"/>. This class draws peers until one exchange succeeds, none is left, or the deadline
/// passes. It then calls <c>ended</c> to wake the training thread. The work continues on whichever thread completes a wait,
/// and at most two exchanges run at once.
/// </remarks>
internal sealed class StepExchange(WorkerContext context, ITransport transport, IExchange method, PeerContacts contacts, Action ended)
{
    private const string NoneConnected = "no peer is connected yet; connections are being opened in the background";

    private readonly Lock _lock = new();

    /// <summary>The peers that are being asked for an exchange.</summary>
    private readonly HashSet<ulong> _asked = [];

    /// <summary>The peers that are being connected to in the background.</summary>
    private readonly HashSet<ulong> _dialing = [];

    // An exchange normally uses the first slot. The second lets another one start while that is overdue.
    private Slot? _first;
    private Slot? _second;

    /// <summary>Whether the exchange of this step, or of an earlier one, has not ended yet.</summary>
    public bool IsUnderWay => _first is { IsUnderWay: true } || _second is { IsUnderWay: true };

    /// <summary>Whether no exchange and no connection attempt is in progress, in either direction.</summary>
    public bool IsIdle => !IsUnderWay && _dialing.Count == 0 && !method.IsAnswering;

    private bool MayAsk => context is { IsClosing: false, HasFinished: false } && !transport.Pool.IsThrottled && method.IsFree;

    /// <summary>
    /// Starts an exchange, and returns at its first wait. Does nothing if the previous exchange still blocks new ones.
    /// </summary>
    public void Begin()
    {
        Slot? slot = TryTakeSlot();
        slot?.Begin();
    }

    private Slot? TryTakeSlot()
    {
        lock (_lock)
        {
            if (IsUnderWay && !method.MayAskAgain)
                return null;

            _first ??= new(this, context, ended);
            Slot slot = _first;
            if (slot.IsUnderWay)
            {
                _second ??= new(this, context, ended);
                slot = _second;
            }

            if (slot.IsUnderWay)
                return null;
            slot.IsUnderWay = true;
            return slot;
        }
    }

    /// <summary>Opens a connection for a later exchange. It sends a ping, because peers close connections without a request.</summary>
    private void Connect(PeerRecord peer)
    {
        lock (_lock)
        {
            if (_dialing.Count == IConnectionPool.MaxConnecting || _dialing.Contains(peer.Id))
                return;
            _dialing.Add(peer.Id);
        }

        context.RunInBackground(() => ConnectAsync(peer));
    }

    private async Task ConnectAsync(PeerRecord peer)
    {
        TimeSpan began = context.Now;
        (Failure failure, _) = await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
        lock (_lock)
            _dialing.Remove(peer.Id);
        if (!failure.Exists)
            return;

        // A peer that has shut down does not listen any more. That is no failure.
        if (peer.HasSaidGoodbye && failure.IsAway)
            return;
        failure = await contacts.ExplainAsync(peer, failure).ConfigureAwait(false);
        contacts.Note(peer, failure, cost: context.Now - began);
    }

    /// <summary>Tries one peer after another. Returns true if an exchange succeeded.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> AskPeersAsync()
    {
        ulong number = contacts.NextExchange();
        TimeSpan end = context.Now + context.Deadline;

        // Two concurrent exchanges overwrite each other's record of the peers that they have tried, so the loop needs a bound.
        for (int tried = 0; tried <= context.Peers.Count && context.Now < end; tried++)
        {
            if (Choose(number, out string? why) is not { } peer)
            {
                if (tried == 0 && why is not null)
                    contacts.Failed(peer: null, new Failure(FailureKind.None, why));
                return false;
            }

            if (!TryReserve(peer))
                continue;
            peer.IsDue = false;
            TimeSpan asked = context.Now;
            Failure failure;
            try
            {
                failure = await method.ExchangeAsync(peer).ConfigureAwait(false);
                if (failure.Kind == FailureKind.OtherModel)
                    failure = await contacts.ExplainAsync(peer, failure).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                failure = (e as TransportException)?.Failure ?? context.Unexpected(e);
            }

            lock (_lock)
                _asked.Remove(peer.Id);
            if (context.IsClosing)
                return false;
            transport.Pool.Finished(peer);

            bool hasSucceeded = contacts.Ended(peer, failure, cost: context.Now - asked);
            if (hasSucceeded)
                return true;
            transport.Pool.ConnectsAhead |= failure.Kind == FailureKind.ConnectTimedOut;
        }

        return false;
    }

    /// <summary>Reserves a peer. Returns false if a request or connection attempt to it is already in progress.</summary>
    private bool TryReserve(PeerRecord peer)
    {
        lock (_lock)
        {
            if (_dialing.Contains(peer.Id))
                return false;
            return _asked.Add(peer.Id);
        }
    }

    private bool IsConnected(PeerRecord peer)
    {
        bool isOpen = transport.Pool.IsReady(peer);
        lock (_lock)
            return isOpen && !_dialing.Contains(peer.Id);
    }

    /// <summary>Chooses a peer that this exchange has not tried yet. Returns null and a reason if there is none.</summary>
    private PeerRecord? Choose(ulong number, out string? why)
    {
        PeerRecord? peer = Draw(number, out why);
        if (peer is null || CanAskNow(peer))
            return peer;

        why = NoneConnected;
        return context.Options.Rule is null ? SubstituteFor(peer, number) : DrawUntilConnected(peer, number);
    }

    private PeerRecord? Draw(ulong number, out string? why)
    {
        why = null;
        return MayAsk ? contacts.Draw(number, out why) : null;
    }

    private bool CanAskNow(PeerRecord peer) => !transport.Pool.ConnectsAhead || IsConnected(peer);

    /// <summary>
    /// Replaces a peer that is not connected, as most are in a large cluster. It is connected to for a later step, and this step
    /// prefers a peer that an earlier one has drawn in the same way.
    /// </summary>
    private PeerRecord? SubstituteFor(PeerRecord peer, ulong number)
    {
        for (int skipped = 1; ; skipped++)
        {
            peer.IsDue = true;
            Connect(peer);
            if (TakeConnected(isDue: true) is { } earlier)
                return earlier;
            if (skipped == IConnectionPool.MaxConnecting)
                break;

            PeerRecord? next = Draw(number, out _);
            if (next is null)
                break;
            if (CanAskNow(next))
                return next;
            peer = next;
        }

        return TakeConnected(isDue: false);
    }

    /// <summary>Calls a user's rule, which must not be bypassed, until it returns a connected peer or none.</summary>
    private PeerRecord? DrawUntilConnected(PeerRecord unconnected, ulong number)
    {
        PeerRecord? peer = unconnected;
        do
        {
            peer.IsDue = true;
            Connect(peer);
            peer = Draw(number, out _);
        }
        while (peer is not null && !CanAskNow(peer));
        return peer;
    }

    private PeerRecord? TakeConnected(bool isDue)
    {
        IEnumerable<PeerRecord> connected = transport.Pool.Kept().Where(peer => peer.IsDue == isDue && IsConnected(peer));
        return MayAsk ? connected.FirstOrDefault(context.Peers.TryTake) : null;
    }

    /// <summary>A reusable slot for one exchange, which starts on the training thread and may end on any other.</summary>
    private sealed class Slot(StepExchange exchange, WorkerContext context, Action ended)
    {
        private ConfiguredValueTaskAwaitable<bool>.ConfiguredValueTaskAwaiter _running;
        private Action? _end;
        private volatile bool _isUnderWay;

        public bool IsUnderWay { get => _isUnderWay; set => _isUnderWay = value; }

        public void Begin() => context.Dispatcher.Run(this, static slot => slot.Dispatch());

        [SuppressMessage("Reliability", "CA2012", Justification = "End takes the result, once. A Task would allocate in each step.")]
        private void Dispatch()
        {
            _end ??= End;
            _running = exchange.AskPeersAsync().ConfigureAwait(false).GetAwaiter();
            if (_running.IsCompleted)
                End();
            else
                _running.UnsafeOnCompleted(_end);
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
                context.Unexpected(e);
            }

            _isUnderWay = false;
            ended();
        }
    }
}
