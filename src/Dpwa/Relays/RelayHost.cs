using System.Collections.Concurrent;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>
/// Serves all runs of a token on one port. Each has a <see cref="Relay"/> of its own while it is in use, so they share no state.
/// The first request of a connection selects the run, as with virtual hosts in HTTP.
/// </summary>
internal sealed class RelayHost
{
    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<ulong, string> _runNamesByHash = [];
    private readonly ConcurrentDictionary<string, OpenRun> _openRuns = [];
    private readonly Func<string, Relay> _create;
    private readonly Action<Relay> _load;
    private long _bytesForwardedByClosedRuns;

    /// <summary>Creates the host. The caller then lets the endpoint accept connections.</summary>
    /// <param name="options">The options of the token.</param>
    /// <param name="host">The network.</param>
    /// <param name="create">Creates the relay for the name of a run.</param>
    /// <param name="load">Gives a relay its <see cref="Relay.ModelStore"/>, if models are kept.</param>
    public RelayHost(DpwaOptions options, IHost host, Func<string, Relay> create, Action<Relay> load)
    {
        _create = create;
        _load = load;
        Endpoint = new Relay(options, host).Endpoint;
        Endpoint.Route = Route;

        // A run without a name is always known.
        Add("");
    }

    /// <summary>Accepts the connections, and refuses those of unknown runs.</summary>
    public RpcEndpoint Endpoint { get; }

    public IEnumerable<Relay> Relays => _openRuns.Values.Select(run => run.Relay);

    public long BytesForwarded => _bytesForwardedByClosedRuns + Relays.Sum(relay => relay.BytesForwarded);

    /// <summary>Makes the name of a run known. Only requests for ranks carry it; other messages have its hash.</summary>
    public void Add(string name) => _runNamesByHash[NameHash.Of((Endpoint.Options with { Run = name }).Scope)] = name;

    /// <summary>Returns the relay of a run.</summary>
    /// <param name="name">The name of the run.</param>
    /// <param name="mayBeRefused">true to leave its model on the disk while another run is live.</param>
    /// <exception cref="DpwaCheckpointException">Its model cannot be loaded.</exception>
    public Relay Open(string name, bool mayBeRefused = false)
    {
        OpenRun run;
        lock (_lock)
        {
            run = _openRuns.GetOrAdd(name, Create);
            run.UsedAt = Endpoint.Now;
        }

        if (!mayBeRefused || run.Relay.Admission.Occupant() is null)
            run.Load(_load);
        return run.Relay;
    }

    /// <summary>Frees the memory of the runs that nobody uses, except for the last one. Call it regularly.</summary>
    public void CloseIdle()
    {
        lock (_lock)
        {
            foreach ((string name, OpenRun run) in _openRuns)
            {
                if (run.IsInUse)
                    run.UsedAt = Endpoint.Now;
                if (Endpoint.Now > run.UsedAt + Admission.LeaseTime && _openRuns.Count > 1)
                {
                    _openRuns.TryRemove(name, out _);
                    run.Relay.Endpoint.IsClosing = true;
                    _bytesForwardedByClosedRuns += run.Relay.BytesForwarded;
                }
            }
        }
    }

    private OpenRun Create(string name)
    {
        Relay relay = _create(name);
        relay.Admission.Occupant = () => Relays.FirstOrDefault(other => other != relay && other.Admission.IsLive)?.Endpoint.Options.Run;
        return new(relay);
    }

    private RpcEndpoint? Route(Link link)
    {
        RankRequest? request = link.Message.Type == MessageType.RankRequest ? RankRequest.TryRead(link, Endpoint.Peers.WorkerCount) : null;
        if (request is { Run: var named })
            Add(named);
        if (!_runNamesByHash.TryGetValue(link.Message.Envelope.Cluster, out string? name))
            return null;
        try
        {
            return Open(name, mayBeRefused: request?.Action <= RankAction.Acquire).Endpoint;
        }
        catch (DpwaCheckpointException e)
        {
            // If the run were admitted without its kept model, it would start from scratch and overwrite the file.
            Endpoint.Log.Visible.Sometimes("load", e.Message)?.CannotKeepModel(e.Message);
            throw new TransportException(new Failure(FailureKind.Closed, "the model of the run cannot be loaded"));
        }
    }

    private sealed class OpenRun(Relay relay)
    {
        private readonly Lock _lock = new();
        private long _pinnedUntilTicks;

        public Relay Relay => relay;

        public TimeSpan UsedAt { get; set; }

        public bool IsInUse => IsPinned || relay.Endpoint.Connections.All().Length > 0 || relay.ModelStore is { HasUnsaved: true };

        /// <summary>
        /// Whether the model is being loaded, or has just been. A client may time out during a slow load, so the run must
        /// stay open until that client retries.
        /// </summary>
        private bool IsPinned => relay.Endpoint.Now.Ticks < Volatile.Read(ref _pinnedUntilTicks);

        /// <summary>Loads the model once. Only the requests for this run wait meanwhile.</summary>
        public void Load(Action<Relay> load)
        {
            lock (_lock)
            {
                if (relay.ModelStore is not null)
                    return;
                TimeSpan began = relay.Endpoint.Now;
                Volatile.Write(ref _pinnedUntilTicks, long.MaxValue);
                try
                {
                    load(relay);
                }
                finally
                {
                    const int pinnedLoadTimes = 10;
                    TimeSpan loadTime = relay.Endpoint.Now - began;
                    TimeSpan pinnedUntil = began + pinnedLoadTimes * loadTime;
                    Volatile.Write(ref _pinnedUntilTicks, pinnedUntil.Ticks);
                }
            }
        }
    }
}
