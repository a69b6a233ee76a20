using System.Collections.Concurrent;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Service;

/// <summary>
/// Serves all runs of a token on one port. Each has a <see cref="HostedRun"/> while it is in use, so they share no state.
/// The first request of a connection selects the run, as with virtual hosts in HTTP.
/// </summary>
internal sealed class RelayHost : IEndpointOwner
{
    /// <summary>The start of the name in the certificate of <c>dpwa pull</c>.</summary>
    public const string PullPrefix = "pull-";

    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<string, HostedRun> _openRuns = [];
    private readonly Func<string, DpwaOptions> _optionsOf;

    /// <summary>Stands for the runs that are not open. It admits no machines, so its roster is empty.</summary>
    private readonly Relay _front;

    private long _bytesForwardedByClosedRuns;
    private int _openConnections;

    /// <summary>Creates the host. The caller then passes connections to <see cref="AcceptedAsync"/>.</summary>
    /// <param name="optionsOf">Returns the options for the name of a run.</param>
    /// <param name="host">The network.</param>
    public RelayHost(Func<string, DpwaOptions> optionsOf, IHost host)
    {
        _optionsOf = optionsOf;
        _front = new Relay(optionsOf(""), host);
        _front.Admission.Occupant = () => LiveRunOtherThan(_front);
        Endpoint = _front.Endpoint;
        Endpoint.Owner = this;
        Endpoint.Route = Route;
    }

    /// <summary>The files of the runs; null to keep nothing on the disk.</summary>
    public RelayFolder? Folder { get; init; }

    /// <summary>Gives a relay its <see cref="Relay.RelayStore"/>, and may block meanwhile; null if no models are kept.</summary>
    public Func<Relay, ValueTask>? LoadModel { get; init; }

    /// <summary>The limit of <see cref="OpenConnections"/>. Unlike the limits of a run, it covers circuits and waiting calls too.</summary>
    public int MaxConnections { get; init; } = int.MaxValue;

    /// <summary>Accepts the connections, and answers the requests that belong to no run.</summary>
    public RpcEndpoint Endpoint { get; }

    /// <summary>The runs that are open.</summary>
    public ICollection<HostedRun> Runs => _openRuns.Values;

    /// <summary>The relays of the runs that are open.</summary>
    public IEnumerable<Relay> Relays => Runs.Select(run => run.Relay);

    public long BytesForwarded
    {
        get
        {
            lock (_lock)
                return _bytesForwardedByClosedRuns + Relays.Sum(relay => relay.BytesForwarded);
        }
    }

    /// <summary>The number of connections, whether their clients have the key or not.</summary>
    public int OpenConnections => Volatile.Read(ref _openConnections);

    /// <summary>Serves a connection until it ends.</summary>
    public async ValueTask AcceptedAsync(IDuplex duplex)
    {
        int count = Interlocked.Increment(ref _openConnections);
        if (count <= MaxConnections)
            await Endpoint.Connections.AcceptedAsync(duplex).ConfigureAwait(false);
        else
            RejectBeyondLimit(duplex);
        Interlocked.Decrement(ref _openConnections);
    }

    /// <summary>Answers the two requests that <see cref="Route"/> leaves here.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        if (link.Message.Type == MessageType.RosterRequest)
            return _front.AnswerAsync(link);
        return link.AnswerAsync(new RawMessage(MessageType.Runs), Protobuf.Encode(RelayCatalog.List(this)));
    }

    /// <summary>Frees the memory of the runs that nobody uses, except for the last one. Call it regularly.</summary>
    public void CloseIdle()
    {
        foreach (HostedRun run in Runs)
            run.TrySaveEnd();
        CloseDeleted();

        lock (_lock)
        {
            foreach (HostedRun run in Runs)
            {
                if (run.IsBusy || run.Relay.Endpoint.Connections.All().Length > 0)
                    run.UsedAt = Endpoint.Now;
                bool isIdle = Endpoint.Now > run.UsedAt + Admission.LeaseTime;
                if (isIdle && _openRuns.Count > 1)
                    Close(run);
            }
        }
    }

    private void RejectBeyondLimit(IDuplex duplex)
    {
        duplex.Dispose();
        Endpoint.CountRejection(FailureKind.Busy);
        Endpoint.Log.Sometimes("too many connections")?.TooManyConnections(MaxConnections);
    }

    private RpcEndpoint? Route(Link link)
    {
        if (link.Message.Type == MessageType.RunsRequest)
            return null;

        // A run that is not open has no machines, so a question about them opens none.
        if (link.Message.Type == MessageType.RosterRequest)
            return OpenRunOf(link)?.Relay.Endpoint;

        // CloseDeleted and FindName read the disk, so they must not hold the lock for which every new connection waits.
        CloseDeleted();
        lock (_lock)
        {
            if (OpenRunOf(link) is { } open)
                return Use(open);
        }

        string name = FindName(link) ?? throw CloseFrames.Send(link.Duplex, CloseReason.NoSuchRun, "the relay has no run of this name");
        lock (_lock)
            return Use(_openRuns.GetOrAdd(name, Open, link));
    }

    private HostedRun? OpenRunOf(Link link) => Runs.FirstOrDefault(run => run.Relay.Endpoint.Cluster == link.Message.Envelope.Cluster);

    private RpcEndpoint Use(HostedRun run)
    {
        run.UsedAt = Endpoint.Now;
        return run.Relay.Endpoint;
    }

    /// <summary>Names a run that is not open. Only a request for a rank has its name, and may start it. Others have its hash.</summary>
    private string? FindName(Link link)
    {
        bool IsAddressed(string name) => NameHash.Of((Endpoint.Options with { Run = name }).Scope) == link.Message.Envelope.Cluster;

        if (link.Message.Type == MessageType.RankRequest && RankRequest.TryRead(link, Endpoint.Peers.WorkerCount) is { } request)
        {
            // The folder of such a run would take the place of a file of the run without a name, which could then never be saved.
            bool isNamedLikeFile = request.Run.StartsWith($"{Endpoint.Options.Cluster}.", StringComparison.OrdinalIgnoreCase);
            return IsAddressed(request.Run) && !isNamedLikeFile ? request.Run : null;
        }

        // The run without a name is always known.
        return IsAddressed("") ? "" : Folder?.Runs.FirstOrDefault(IsAddressed);
    }

    /// <summary>Closes the runs without machines whose files the operator has deleted. Their names are then free again.</summary>
    private void CloseDeleted()
    {
        foreach (HostedRun run in Runs)
        {
            if (run is { HasHadFiles: true, HasMachines: false, IsBusy: false } && !Folder!.Has(run.Name))
                Close(run);
        }
    }

    /// <exception cref="TransportException">It is unknown whether the run has ended, and the client has been told so.</exception>
    private HostedRun Open(string name, Link client)
    {
        var relay = new Relay(_optionsOf(name), Endpoint.Host);
        relay.Admission.Occupant = () => LiveRunOtherThan(relay);
        if (Folder is not null && LoadModel is not null)
            relay.Admission.Generation = Folder.GenerationOf(name).ReadOrCreate;
        try
        {
            return new HostedRun(relay, Folder?.EndOf(name), LoadAsync);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Endpoint.Log.Sometimes("open", name)?.CannotOpenRun(e.Message);
            throw CloseFrames.Send(client.Duplex, CloseReason.Unreadable, "the relay cannot read the files of the run");
        }
    }

    private string? LiveRunOtherThan(Relay relay) => Runs.FirstOrDefault(run => run.Relay != relay && run.Relay.Admission.IsLive)?.Name;

    /// <summary>Frees the models that nobody uses first. Pulling one run after another would otherwise keep them all in memory.</summary>
    private async ValueTask LoadAsync(Relay relay)
    {
        if (LoadModel is null)
            return;
        HostedRun[] unused;
        lock (_lock)
        {
            unused = [.. Runs.Where(HoldsUnusedModel)];
            Array.ForEach(unused, Close);
        }

        foreach (HostedRun run in unused)
            await run.Relay.RelayStore!.Stopped.ConfigureAwait(false);
        await LoadModel(relay).ConfigureAwait(false);
    }

    private static bool HoldsUnusedModel(HostedRun run) =>
        run is { Relay.RelayStore: not null, HasMachines: false, IsBusy: false } && run.Relay.Endpoint.Connections.All().Length == 0;

    private void Close(HostedRun run)
    {
        lock (_lock)
        {
            // Another connection may have closed the run already, and opened a new one with its name.
            if (!_openRuns.TryRemove(KeyValuePair.Create(run.Name, run)))
                return;
            run.Relay.Endpoint.IsClosing = true;
            _bytesForwardedByClosedRuns += run.Relay.BytesForwarded;
        }
    }
}
