using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Ranks;
using Dpwa.Ranks.Client;
using Dpwa.Relays;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Remote;

/// <summary>A run as a tool sees it that has only its token. The tool takes no rank, and keeps the key in memory.</summary>
/// <remarks>
/// <see cref="UpdateAsync"/> asks the addresses of the token for their <see cref="Roster"/>. The answers also tell how to reach
/// each worker: at such an address, or through a relay. Only the connections of <see cref="Query"/> may run concurrently with it.
/// </remarks>
internal sealed class RemoteRun(Operator me, IReadOnlyList<WorkerAddress> addresses) : IDisposable
{
    /// <summary>The default time for an answer. The first one through a relay takes two TLS handshakes, often across an ocean.</summary>
    public const double DefaultTimeoutSeconds = 5;

    private readonly RosterSource[] _sources = [.. addresses.Select(address => new RosterSource(address, me.Query(address)))];

    public DpwaOptions Options => me.Options;

    public IReadOnlyList<RosterSource> Sources => _sources;

    /// <summary>The machines of the run, in the order of their ranks. While no address answers, these are the last known ones.</summary>
    public IReadOnlyList<RosterEntry> Machines { get; private set; } = [];

    /// <summary>The run in a sentence: <c>the run</c>, or <c>the run 'lora'</c>.</summary>
    public string Name => Options.Run is "" ? "the run" : Words.Run(Options.Run);

    public IEnumerable<RosterAnswer> Answers => _sources.Select(source => source.Answer).OfType<RosterAnswer>();

    /// <summary>Creates the client of a run, and asks for its machines.</summary>
    /// <exception cref="LaunchException">No address of the token answers.</exception>
    public static async Task<RemoteRun> OpenAsync(JoinToken token, string? name, TimeSpan timeout, CancellationToken ct)
    {
        var options = new DpwaOptions
        {
            Cluster = token.Cluster,
            Run = name ?? "",
            Discovery = new() { Gossip = token.Workers },
            Timeout = timeout,
        };
        WorkerIdentity identity = token.Mint(WorkerAddress.Operator);
        var run = new RemoteRun(new Operator(new SocketHost(options, identity), identity.Name, options), token.Addresses);
        await run.UpdateAsync(RosterRequest.OnlyAsks, ct);
        if (run._sources.Any(source => source.IsReachable)) return run;

        run.Dispose();
        RosterSource first = run._sources[0];
        throw new LaunchException($"Cannot reach {run.Name}: {RankContacts.ExplainToTool(first.Address, first.Failure)}");
    }

    /// <summary>Sends a request to all addresses, and updates <see cref="Machines"/>.</summary>
    public async Task UpdateAsync(RosterRequest request, CancellationToken ct)
    {
        // An address that is down must not delay each update by a timeout, so its request goes on in the background.
        bool isAnyReachable = _sources.Any(source => source.IsReachable);
        List<Task> awaited = [];
        foreach (RosterSource source in _sources)
        {
            bool isAwaited = source.IsReachable || !isAnyReachable;
            Task asking = source.AskAsync(request, ct);
            if (isAwaited) awaited.Add(asking);
        }

        await Task.WhenAll(awaited);
        ct.ThrowIfCancellationRequested();
        if (!_sources.Any(source => source.IsReachable)) return;
        Machines =
        [
            .. Answers.SelectMany(answer => answer.Machines)
                .OrderByDescending(entry => entry.State).ThenBy(entry => entry.Silence).DistinctBy(entry => entry.Machine.Launch)
                .OrderBy(entry => entry.Ranks.FirstOrDefault(int.MaxValue)),
        ];
    }

    /// <summary>Returns the machine that holds the rank of a worker; null if the rank is free.</summary>
    public RosterEntry? MachineOf(string worker)
    {
        int rank = WorkerNames.IndexOf(worker, WorkerNames.MaxWorkers) ?? -1;
        return Machines.Where(entry => entry.State != MachineState.Exited && entry.Ranks.Contains(rank)).MinBy(entry => entry.Silence);
    }

    /// <inheritdoc cref="Operator.Query"/>
    public WorkerQuery Query(WorkerAddress worker, WorkerAddress? subject = null)
    {
        WorkerQuery query = me.Query(worker, subject);
        query.Endpoint.Dialer.OnlyRoute = () => ConnectAsync(query.Endpoint, worker.Name);
        return query;
    }

    /// <summary>Returns what a user can do if the run has no machines.</summary>
    public string AdviceWithoutMachines()
    {
        if (Answers.Select(answer => answer.Occupant).FirstOrDefault(name => name is not null) is { } live)
            return $"The relay serves {Words.Run(live)} now. {(live is "" ? "Leave out --run" : $"Pass --run {live}")} to select it.";
        return "To list the runs that a relay keeps, use 'dpwa runs TOKEN'. To select one by name, pass --run.";
    }

    /// <summary>Returns how the run has ended and how to get its model; null unless a relay knows that it has.</summary>
    public async Task<string?> DescribeEndAsync(CancellationToken ct)
    {
        foreach (RosterSource source in _sources.Where(source => source.IsReachable))
        {
            Schema.RunListing? run = (await source.ListRunsAsync(ct)).FirstOrDefault(run => run.Name == Options.Run);
            if (run?.State is not (Schema.RunState.Complete or Schema.RunState.Stopped))
                continue;
            string end = run.State == Schema.RunState.Complete ? "The run is complete." : "The run has ended early.";
            return run.HasSteps ? $"{end} To get its model, use 'dpwa pull'." : end;
        }

        return null;
    }

    public void Dispose()
    {
        foreach (RosterSource source in _sources) source.Dispose();
    }

    /// <exception cref="TransportException">No address of the token leads to the worker.</exception>
    private async ValueTask<IDuplex> ConnectAsync(RpcEndpoint self, string worker)
    {
        if (_sources.FirstOrDefault(source => source.Answer?.Sender == worker) is { } own)
            return await me.Host.ConnectAsync(own.Address with { Name = worker });

        // Most ranks of a token may be free, and each attempt would cost the relay a TLS handshake.
        var failure = new Failure(FailureKind.NoRoute, $"{worker} cannot be reached");
        if (MachineOf(worker) is null) throw new TransportException(failure);
        foreach (RosterSource relay in _sources.Where(source => source.Answer?.Sender == Relay.Name))
        {
            try
            {
                return await new RendezvousClient(self, relay.Address).OpenCircuitAsync(worker);
            }
            catch (TransportException e)
            {
                failure = e.Failure;
            }
        }

        throw new TransportException(failure);
    }
}
