using Dpwa.Discovery;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>
/// Keeps a worker in touch with one rendezvous address, in the background.
/// </summary>
/// <remarks>
/// A relay or any worker may answer there, now or later, and another one after a restart. From a worker, the session only learns
/// addresses. At a relay, it also keeps a request pending, through which it hears of peers that want a circuit to this worker.
/// </remarks>
internal sealed class RendezvousSession(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats, WorkerAddress address)
{
    private readonly Lock _lock = new();
    private readonly CallAcceptor _acceptor = new(endpoint);
    private readonly FirstCopyReport _firstCopy = new(endpoint);
    private ModelOffer? _saved;
    private bool _isSavedBest;
    private TimeSpan? _relaysSince;
    private bool _wasTried;
    private bool _hasLostRelay;
    private Failure _lastFailure;

    /// <summary>The worker that has answered last; 0 if none has.</summary>
    private ulong _worker;

    public RendezvousClient Client { get; } = new(endpoint, address);

    /// <summary>Returns the model that this worker can give out.</summary>
    public required Func<ModelOffer> Offer { get; init; }

    /// <summary>Called after each answer of a relay.</summary>
    public required Action Answered { get; init; }

    /// <inheritdoc cref="Calls.Saved"/>
    public ModelOffer? Saved
    {
        get
        {
            lock (_lock)
                return _saved;
        }
    }

    /// <summary>The relay's model if the relay responds, and no connected worker has one as good; otherwise, null.</summary>
    public ModelOffer? BestModel
    {
        get
        {
            lock (_lock)
                return _isSavedBest && _relaysSince is not null ? _saved : null;
        }
    }

    /// <summary>The time since which a relay has answered here without a break; null if none does.</summary>
    public TimeSpan? RelaysSince
    {
        get
        {
            lock (_lock)
                return _relaysSince;
        }

        private set
        {
            lock (_lock)
                _relaysSince = value;
        }
    }

    /// <summary>Whether a relay has ever answered here.</summary>
    public bool HasReachedRelay { get; private set; }

    /// <summary>The result of the last visit that has ended.</summary>
    public Failure LastFailure
    {
        get
        {
            lock (_lock)
                return _lastFailure;
        }
    }

    /// <inheritdoc cref="IRelays.HasMetWorker"/>
    public bool HasMetWorker { get; private set; }

    /// <inheritdoc cref="IRelays.EndedBy"/>
    public string? EndedBy { get; private set; }

    /// <summary>Whether the run was already suspended when this worker first heard from the relay, and still is.</summary>
    public bool FoundRunSuspended { get; private set; }

    /// <summary>Whether this worker was admitted to the run. If that is suspended, the relay learns that it goes on.</summary>
    public bool HasJoinedRun { get; set; }

    /// <summary>Runs until the worker shuts down, or finds that the address is its own.</summary>
    public async Task RunAsync()
    {
        // Connecting blocks, so even the first attempt must follow a pause, which resumes on a thread of its own.
        TimeSpan pause = TimeSpan.Zero;
        while (_worker != endpoint.Id)
        {
            await endpoint.PauseAsync(pause).ConfigureAwait(false);
            if (endpoint.IsClosing)
                return;
            if (!IsInTouchWithWorker())
                RecordAttempt(await VisitAsync().ConfigureAwait(false));
            pause = heartbeats.Interval;
        }
    }

    private bool IsInTouchWithWorker() =>
        endpoint.IsConnected(_worker) || heartbeats.View.StatusOf(_worker) == MemberStatus.Alive;

    /// <summary>Finds out who answers at the address. If that is a relay, returns only when it is lost.</summary>
    private async ValueTask<Failure> VisitAsync()
    {
        string name;
        try
        {
            name = await Client.GreetAsync().ConfigureAwait(false);
        }
        catch (TransportException e)
        {
            ReportRefusal(e.Failure);
            return e.Failure;
        }

        if (name == Relay.Name)
            return await StayWithRelayAsync().ConfigureAwait(false);
        _worker = NameHash.Of(name);
        HasMetWorker |= name != RankServer.Name;
        if (endpoint.Peers.Record(_worker) is not { } peer)
            return default;
        endpoint.Peers.Confirm(address with { Name = name });
        return await addresses.SwapAsync(endpoint, peer).ConfigureAwait(false);
    }

    /// <summary>Asks the relay for calls, accepts them, and exchanges addresses in between.</summary>
    private async ValueTask<Failure> StayWithRelayAsync()
    {
        // The relay holds each request for a while, so these need a connection of their own.
        RpcEndpoint client = endpoint.NewClient(endpoint.Options.Timeout, [Client.AsRelay], endpoint.Incarnation);
        PeerRecord relay = client.Peers.Record(Relay.Id)!;
        Failure failure = default;
        for (bool isFirst = true; !failure.Exists && !endpoint.IsClosing; isFirst = false)
        {
            var request = new CallsRequest(endpoint.Options.Timeout, Offer(), ContinuesRun: FoundRunSuspended && HasJoinedRun);
            (failure, Calls calls) = await client.GetAsync(relay, request, static (link, _) => Calls.Read(link)).ConfigureAwait(false);
            if (failure.Exists)
                break;
            RecordRelayAnswer(calls);
            AcceptCalls(calls.Count);
            if (calls.Count == 0 || isFirst)
                failure = await addresses.SwapAsync(client, relay).ConfigureAwait(false);
            RecordAttempt(failure);
        }

        client.Connections.Drop(Relay.Id);
        if (RelaysSince is not null && !endpoint.IsClosing)
        {
            _hasLostRelay = true;
            endpoint.Log.Sometimes("relay lost", address.Address)?.RelayLost(failure.Text!);
        }

        RelaysSince = null;
        return failure;
    }

    private void RecordRelayAnswer(in Calls calls)
    {
        lock (_lock)
        {
            _saved = calls.Saved;
            _isSavedBest = calls.IsSavedBest;
        }

        // A suspension ends the training of a worker that was cut off meanwhile, but not that of the next job.
        FoundRunSuspended = calls.IsSuspended && (FoundRunSuspended || !HasReachedRelay);
        HasReachedRelay = true;
        if (!FoundRunSuspended)
            EndedBy = endpoint.Peers.Find(calls.EndedBy)?.Name ?? EndedBy;
        RelaysSince ??= endpoint.Now;
        Answered();
        _firstCopy.Update(calls.FirstCopy);
        if (_hasLostRelay)
            endpoint.Log.Sometimes("relay is back", address.Address)?.RelayIsBack(address.Address);
        _hasLostRelay = false;
    }

    /// <summary>Tells the user if the relay has come back with another version or key, because waiting does not help then.</summary>
    private void ReportRefusal(in Failure failure)
    {
        if (failure.Identity == IdentityFault.OtherAuthority)
        {
            const string why = "it has another key. If the key was rotated, start this machine again with the new token";
            endpoint.Log.Once("rendezvous has another key", address.Address)?.RendezvousRefuses(address.Address, why);
            return;
        }

        // A relay that keeps no models learns the names of the runs again within a second of its restart.
        if (failure.CloseReason is CloseReason.None or CloseReason.Loading or CloseReason.NoSuchRun)
            return;
        endpoint.Log.Once("rendezvous refuses", failure.Text)?.RendezvousRefuses(address.Address, failure.Sentence);
    }

    private void RecordAttempt(in Failure failure)
    {
        lock (_lock)
            _lastFailure = failure;
        if (!_wasTried)
            addresses.RendezvousWasTried(failure);
        _wasTried = true;
    }

    private void AcceptCalls(uint count)
    {
        for (uint call = 0; call < Math.Min(count, endpoint.Options.MaxConnections); call++)
            _acceptor.TryAccept(async () => await Client.OpenCircuitAsync().ConfigureAwait(false));
    }
}
