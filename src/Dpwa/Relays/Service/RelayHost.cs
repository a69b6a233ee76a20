using System.Collections.Concurrent;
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
    private long _bytesForwardedByClosedRuns;

    /// <summary>Creates the host. The caller then lets the endpoint accept connections.</summary>
    /// <param name="optionsOf">Returns the options for the name of a run.</param>
    /// <param name="host">The network.</param>
    public RelayHost(Func<string, DpwaOptions> optionsOf, IHost host)
    {
        _optionsOf = optionsOf;
        Endpoint = new Relay(optionsOf(""), host).Endpoint;
        Endpoint.Owner = this;
        Endpoint.Route = Route;
    }

    /// <summary>The files of the runs; null to keep nothing on the disk.</summary>
    public RelayFolder? Folder { get; init; }

    /// <summary>Gives a relay its <see cref="Relay.ModelStore"/>, and may block meanwhile; null if no models are kept.</summary>
    public Func<Relay, ValueTask>? LoadModel { get; init; }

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

    /// <summary>Answers the request for the list of runs, which is the only one that <see cref="Route"/> leaves here.</summary>
    public ValueTask AnswerAsync(Link link) => link.AnswerAsync(new RawMessage(MessageType.Runs), Protobuf.Encode(RunLister.List(this)));

    /// <summary>Frees the memory of the runs that nobody uses, except for the last one. Call it regularly.</summary>
    public void CloseIdle()
    {
        foreach (HostedRun run in Runs)
            run.TrySaveEnd();

        lock (_lock)
        {
            foreach (HostedRun run in Runs)
            {
                if (run.IsBusy || run.Relay.Endpoint.Connections.All().Length > 0)
                    run.UsedAt = Endpoint.Now;
                bool isIdle = Endpoint.Now > run.UsedAt + Admission.LeaseTime;
                if (isIdle && (_openRuns.Count > 1 || WasDeleted(run)))
                    Close(run);
            }
        }
    }

    private RpcEndpoint? Route(Link link)
    {
        if (link.Message.Type == MessageType.RunsRequest)
            return null;
        lock (_lock)
        {
            foreach (HostedRun deleted in Runs.Where(WasDeleted))
                Close(deleted);
            string name = FindRun(link) ?? throw CloseFrames.Send(link.Duplex, CloseReason.NoSuchRun, "the relay has no run of this name");
            HostedRun run = _openRuns.GetOrAdd(name, Open);
            run.UsedAt = Endpoint.Now;
            return run.Relay.Endpoint;
        }
    }

    /// <summary>Returns the run of a message. Only a request for a rank has its name, and may start it. Others have its hash.</summary>
    private string? FindRun(Link link)
    {
        bool IsAddressed(string name) => NameHash.Of((Endpoint.Options with { Run = name }).Scope) == link.Message.Envelope.Cluster;

        if (link.Message.Type == MessageType.RankRequest && RankRequest.TryRead(link, Endpoint.Peers.WorkerCount) is { } request)
            return IsAddressed(request.Run) ? request.Run : null;

        // The run without a name is always known.
        return _openRuns.Keys.Append("").FirstOrDefault(IsAddressed) ?? Folder?.Runs.FirstOrDefault(IsAddressed);
    }

    /// <summary>Returns true if the operator has deleted the files of a run that has no machines. Its name is then free again.</summary>
    private bool WasDeleted(HostedRun run) => run is { HasHadFiles: true, HasMachines: false, IsBusy: false } && !Folder!.Has(run.Name);

    private HostedRun Open(string name)
    {
        var relay = new Relay(_optionsOf(name), Endpoint.Host);
        relay.Admission.Occupant = () => Runs.FirstOrDefault(other => other.Relay != relay && other.Relay.Admission.IsLive)?.Name;
        return new HostedRun(relay, Folder?.EndOf(name), LoadModel ?? (static _ => ValueTask.CompletedTask));
    }

    private void Close(HostedRun run)
    {
        _openRuns.TryRemove(run.Name, out _);
        run.Relay.Endpoint.IsClosing = true;
        _bytesForwardedByClosedRuns += run.Relay.BytesForwarded;
    }
}
