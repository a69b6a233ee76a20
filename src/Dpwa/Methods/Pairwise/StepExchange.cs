using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods.Pairwise;

/// <summary>
/// Runs the exchange that a step starts: tries one peer after another until one accepts. After the first connection
/// timeout, connections are opened in the background, so that unresponsive addresses cause no further delay.
/// </summary>
internal sealed class StepExchange(WorkerContext context, ITransport transport, IExchange method, PeerContacts contacts, Action ended)
{
    private const string NoneConnected = "no peer is connected yet; connections are being opened in the background";

    private readonly Lock _lock = new();

    /// <summary>The peers that a <see cref="Run"/> is asking, and those that are being connected to in the background.</summary>
    private readonly HashSet<ulong> _asked = [], _dialing = [];
    private Run? _first, _second;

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
        Run run;
        lock (_lock)
        {
            if (IsUnderWay && !method.MayAskAgain)
                return;
            run = _first is { IsUnderWay: true } ? _second ??= new(this, context, ended) : _first ??= new(this, context, ended);
            if (run.IsUnderWay)
                return;
            run.IsUnderWay = true;
        }

        run.Begin();
    }

    /// <summary>Opens a connection for a later exchange. It sends a ping, because peers close connections without a request.</summary>
    private void Connect(PeerRecord peer)
    {
        lock (_lock)
        {
            if (_dialing.Count == IConnectionPool.MaxConnecting || !_dialing.Add(peer.Id))
                return;
        }

        context.RunInBackground(async () =>
        {
            TimeSpan began = context.Now;
            Failure failure = (await new Ping().SendAsync(transport, peer).ConfigureAwait(false)).Failure;
            lock (_lock)
                _dialing.Remove(peer.Id);
            if (failure.Exists && !(peer.HasSaidGoodbye && failure.IsAway))
                contacts.Note(peer, await contacts.ExplainAsync(peer, failure).ConfigureAwait(false), cost: context.Now - began);
        });
    }

    /// <summary>Tries one peer after another. Returns true if an exchange succeeded.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> AskPeersAsync()
    {
        ulong number = contacts.NextExchange();
        TimeSpan end = context.Now + context.Deadline;

        // Bound the loop, because two concurrent runs overwrite each other's record of the peers that they have tried.
        for (int tried = 0; tried <= context.Peers.Count && context.Now < end; tried++)
        {
            if (Choose(number, out string? why) is not { } peer)
            {
                if (tried == 0 && why is not null)
                    contacts.Failed(null, new(FailureKind.None, why));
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

            if (contacts.Ended(peer, failure, cost: context.Now - asked))
                return true;
            transport.Pool.ConnectsAhead |= failure.Kind == FailureKind.ConnectTimedOut;
        }

        return false;
    }

    /// <summary>Reserves a peer. Returns false if a request or connection attempt to it is already in progress.</summary>
    private bool TryReserve(PeerRecord peer)
    {
        lock (_lock)
            return !_dialing.Contains(peer.Id) && _asked.Add(peer.Id);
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
        // A custom rule must not be bypassed, so call it until it returns a connected peer or null.
        bool isUsersRule = context.Options.Rule is not null;
        for (int skipped = 0; isUsersRule || skipped < IConnectionPool.MaxConnecting; skipped++)
        {
            why = null;
            PeerRecord? peer = MayAsk ? contacts.Draw(number, out why) : null;
            if (peer is null && skipped > 0)
                break;
            if (peer is null || !transport.Pool.ConnectsAhead || IsConnected(peer))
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
        IEnumerable<PeerRecord> connected = transport.Pool.Kept().Where(peer => peer.IsDue == isDue && IsConnected(peer));
        return MayAsk ? connected.FirstOrDefault(context.Peers.TryTake) : null;
    }

    /// <summary>A reusable slot for one exchange, which starts on the training thread and may end on any other.</summary>
    private sealed class Run(StepExchange exchange, WorkerContext context, Action ended)
    {
        private ConfiguredValueTaskAwaitable<bool>.ConfiguredValueTaskAwaiter _running;
        private Action? _end;
        private volatile bool _isUnderWay;

        public bool IsUnderWay { get => _isUnderWay; set => _isUnderWay = value; }

        public void Begin() => context.Dispatcher.Run(this, static run => run.Dispatch());

        [SuppressMessage("Reliability", "CA2012", Justification = "End takes the result, once. A Task would allocate in each step.")]
        private void Dispatch()
        {
            _running = exchange.AskPeersAsync().ConfigureAwait(false).GetAwaiter();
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
                context.Unexpected(e);
            }

            _isUnderWay = false;
            ended();
        }
    }
}
