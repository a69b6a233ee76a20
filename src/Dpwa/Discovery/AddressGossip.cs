using System.IO.Hashing;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Discovery;

/// <summary>Offers an exchange of address lists, which the receiver refuses if its own list has the same hash.</summary>
internal readonly record struct AddressRequest(ulong ListHash) : IMessage
{
    public MessageType Type => MessageType.AddressRequest;

    public static AddressRequest Read(ICall call) =>
        call.Read(Schema.AddressRequest.Parser, static fields => new AddressRequest(fields.ListHash));

    public void Write(ref WireWriter writer) => writer.Message(new Schema.AddressRequest { ListHash = ListHash });
}

/// <summary>
/// Discovers workers by gossip: periodically exchanges this worker's address list with a connected peer.
/// </summary>
/// <remarks>
/// A worker without a connection keeps trying to open one, because it may be behind NAT, where no peer can connect to it.
/// This class provides only addresses. Liveness is tracked by <see cref="Heartbeats"/>.
/// </remarks>
internal sealed class AddressGossip(WorkerContext context, ITransport transport)
{
    /// <summary>The pause between list exchanges after a new address. It then doubles each time.</summary>
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(100);

    /// <summary>The longest pause while ranks are unassigned.</summary>
    private static readonly TimeSpan PauseWhileFree = 5 * MinPause;

    /// <summary>The longest pause once all addresses are known.</summary>
    private static readonly TimeSpan MaxPause = 20 * MinPause;

    /// <summary>The time after which a worker warns that it has found no peer.</summary>
    private static readonly TimeSpan LongSearch = TimeSpan.FromSeconds(30);

    private readonly Lock _lock = new();

    /// <summary>The peers with which an exchange is in progress.</summary>
    private readonly HashSet<ulong> _asking = [];

    private readonly Dictionary<ulong, TimeSpan> _askedAt = [];

    /// <summary>
    /// The addresses that workers have announced. Configured addresses are not gossiped, because they may be local tunnels.
    /// </summary>
    private readonly SortedDictionary<ulong, WorkerAddress> _announced = [];

    /// <summary>The encoded form of the announced addresses. It is replaced as a whole, so readers need no lock.</summary>
    private byte[] _list = [];

    private TimeSpan _pause = MinPause;
    private Failure _lastFailure = new(FailureKind.Unreachable, "no other worker has joined");
    private bool _hasMet;
    private bool _hasFailed;
    private int _untriedRendezvous = context.Options.Discovery!.Seeds.Count;

    /// <summary>Whether the first attempts to reach a peer or a rendezvous address are still in progress.</summary>
    public bool IsStarting
    {
        get
        {
            lock (_lock)
            {
                if (_hasMet)
                    return false;
                bool isAskingFirstPeers = !_hasFailed && _asking.Count > 0;
                return _untriedRendezvous > 0 || isAskingFirstPeers;
            }
        }
    }

    /// <summary>Whether an address of the token has not been tried yet.</summary>
    public bool AwaitsRendezvous => Volatile.Read(ref _untriedRendezvous) > 0;

    /// <summary>The last failure to reach a peer; null once this worker has met one.</summary>
    private Failure? FailureToMeet
    {
        get
        {
            lock (_lock)
                return _hasMet ? null : _lastFailure;
        }
    }

    /// <summary>Starts to gossip, until the worker shuts down.</summary>
    /// <param name="self">This worker, with the port that peers use.</param>
    public void Begin(WorkerAddress self)
    {
        // Many addresses are those of machines behind NAT, and no step should wait for them.
        transport.Pool.ConnectsAhead = true;
        Announce([self]);
        context.RunInBackground(RunAsync);
    }

    /// <summary>Records the addresses of workers, and passes them on from now on.</summary>
    public void Announce(IReadOnlyList<WorkerAddress> addresses)
    {
        if (addresses.Count == 0)
            return;
        lock (_lock)
        {
            int before = _announced.Count;
            foreach (WorkerAddress worker in addresses)
                _announced[NameHash.Of(worker.Name)] = worker;
            context.Peers.Learn(addresses);
            _list = AddressList.Encode(_announced.Values);
            if (_announced.Count > before)
                _pause = MinPause;
        }
    }

    /// <summary>
    /// Answers a peer's list exchange. The peer's list is merged first, so that workers that join together learn of each
    /// other.
    /// </summary>
    public async ValueTask AnswerAsync(ICall call)
    {
        Volatile.Write(ref _hasMet, true);
        if (AddressRequest.Read(call).ListHash == XxHash3.HashToUInt64(_list))
        {
            call.Refuse(RefusalReason.NothingNewer);
            return;
        }

        call.Answer(MessageType.Addresses);
        await ReceiveListAsync(call).ConfigureAwait(false);
        await SendListAsync(call).ConfigureAwait(false);
    }

    /// <summary>Exchanges lists with a peer, or with a relay, which has an endpoint of its own. Returns the failure, if any.</summary>
    public async ValueTask<Failure> SwapAsync(ITransport from, PeerRecord peer)
    {
        try
        {
            var request = new AddressRequest(XxHash3.HashToUInt64(_list));
            using ResponseLease answer = await from.AskAsync(peer, request).ConfigureAwait(false);
            if (answer.Failure.Kind is not (FailureKind.None or FailureKind.NothingNewer))
                return answer.Failure;
            if (!answer.Failure.Exists)
            {
                await SendListAsync(answer.Call!).ConfigureAwait(false);
                await ReceiveListAsync(answer.Call!).ConfigureAwait(false);
            }

            Volatile.Write(ref _hasMet, true);
            return default;
        }
        catch (Exception e)
        {
            return (e as TransportException)?.Failure ?? context.Unexpected(e);
        }
    }

    /// <summary>Records the end of the first attempt to reach a rendezvous address.</summary>
    public void RendezvousWasTried(in Failure failure)
    {
        lock (_lock)
        {
            _untriedRendezvous--;
            if (failure.Exists)
                _lastFailure = failure;
        }
    }

    private async Task RunAsync()
    {
        while (!context.IsClosing)
        {
            foreach (PeerRecord peer in ChoosePeers())
                context.RunInBackground(() => AskAsync(peer));
            if (FailureToMeet is { } failure && context.Now > LongSearch && context.Peers.Count > 0)
                context.Log.Once("no members")?.DiscoveryFailed("gossip", $"{failure.Text}. It will keep trying");
            await context.PauseAsync(NextPause()).ConfigureAwait(false);
        }
    }

    private TimeSpan NextPause()
    {
        lock (_lock)
        {
            TimeSpan pause = _pause;
            TimeSpan longest = _announced.Count == context.Peers.WorkerCount ? MaxPause : PauseWhileFree;
            _pause = 2 * pause < longest ? 2 * pause : longest;
            return pause;
        }
    }

    /// <summary>
    /// Returns one random connected peer. If none is connected, returns several peers to try, previously reachable ones
    /// first.
    /// </summary>
    private PeerRecord[] ChoosePeers()
    {
        lock (_lock)
        {
            PeerRecord[] chosen =
            [
                .. Candidates().Except(_asking).Select(id => context.Peers.Record(id)).OfType<PeerRecord>()
                    .OrderByDescending(peer => peer.HasAccepted)
                    .ThenBy(peer => _askedAt.GetValueOrDefault(peer.Id, TimeSpan.MinValue))
                    .Take(IConnectionPool.MaxConnecting - _asking.Count),
            ];
            foreach (PeerRecord peer in chosen)
            {
                _asking.Add(peer.Id);
                _askedAt[peer.Id] = context.Now;
            }

            return chosen;
        }
    }

    private IEnumerable<ulong> Candidates()
    {
        ulong[] connected = [.. context.Peers.Ids.Where(transport.IsConnected)];
        if (connected.Length > 0)
            return [connected[context.Peers.NextRandom(connected.Length)]];
        return context.Peers.Ids.Where(id => context.Peers.AddressesOf(id).Length > 0);
    }

    private async Task AskAsync(PeerRecord peer)
    {
        Failure failure = await SwapAsync(transport, peer).ConfigureAwait(false);
        lock (_lock)
        {
            _asking.Remove(peer.Id);
            if (failure.Exists)
            {
                _lastFailure = failure;
                if (_asking.Count == 0)
                    _hasFailed = true;
            }
        }
    }

    private async ValueTask SendListAsync(ICall call)
    {
        byte[] list = _list;
        await call.Transfer.MoveAsync(new BytesPayload(BitConverter.GetBytes(list.Length)), incoming: null).ConfigureAwait(false);
        await call.Transfer.MoveAsync(new BytesPayload(list), incoming: null).ConfigureAwait(false);
    }

    /// <exception cref="TransportException">The connection has ended, or the list is invalid.</exception>
    private async ValueTask ReceiveListAsync(ICall call)
    {
        int workers = context.Options.Discovery!.Gossip!.Value;
        int length = BitConverter.ToInt32(await call.ReceiveAsync(sizeof(int)).ConfigureAwait(false));
        if (length <= 0 || length > AddressList.MaxBytes(workers))
            throw InvalidList();

        byte[] bytes = await call.ReceiveAsync(length).ConfigureAwait(false);
        IReadOnlyList<WorkerAddress> addresses = AddressList.TryDecode(bytes, workers) ?? throw InvalidList();
        lock (_lock)
            Announce([.. addresses.Where(worker => IsUpdate(worker, from: call.Message.Sender))]);

        TransportException InvalidList() => call.Violation($"sent an address list that is invalid for {workers} workers");
    }

    /// <summary>
    /// Returns true if an address should be accepted. A known address is replaced only by its own worker, or if it is
    /// unreachable.
    /// </summary>
    private bool IsUpdate(WorkerAddress worker, ulong from)
    {
        ulong id = NameHash.Of(worker.Name);
        if (context.Peers.Record(id) is not { } peer)
            return false;
        if (!_announced.TryGetValue(id, out WorkerAddress? known))
            return true;
        if (known.Address == worker.Address)
            return false;
        if (id == from)
            return true;
        return peer.IsUnreachable && !transport.IsConnected(id);
    }
}
