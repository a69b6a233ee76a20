using System.Net;
using System.Net.Sockets;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;
using Dpwa.Network;
using Dpwa.Rpc;
using Dpwa.Runtime;

namespace Dpwa.Cli.Check;

/// <summary>The state of a worker, as docs/cli.md describes it.</summary>
internal enum NodeState
{
    Running,
    OtherModel,
    Stranger,
    NotRunning,
    NoPort,
    Unresolved,
    TimedOut,
    Unreachable,
    CannotListen,
}

internal sealed record NodeReport(
    WorkerAddress Node, NodeState State, IReadOnlyList<IPAddress> Addresses, bool IsLocal, IReadOnlyList<string> Advice)
{
    public WorkerGreeting? Greeting { get; init; }

    /// <summary>true if something is wrong. A worker that has not been started is not a problem.</summary>
    public bool IsProblem => State is not (NodeState.Running or NodeState.NotRunning or NodeState.NoPort);
}

/// <summary>Checks from this machine whether each worker can be reached, and says how to fix problems.</summary>
/// <param name="probe">Connects to the workers, as <see cref="NodeProbe.ProbeAsync"/> does.</param>
internal sealed class ClusterCheck(
    IHostLookup hosts, Func<WorkerAddress, IPEndPoint, CancellationToken, Task<ProbeResult>> probe, PortCheck ports)
{
    /// <summary>Checks all workers in parallel, and returns a report for each, in the same order.</summary>
    public async Task<IReadOnlyList<NodeReport>> RunAsync(IReadOnlyList<WorkerAddress> nodes, CancellationToken ct = default)
    {
        NodeReport[] reports = await Task.WhenAll(nodes.Select(node => CheckAsync(node, ct)));
        reports = [.. reports.Select(report => CompareAddresses(report, reports))];
        bool hasOtherMachines = reports.Any(report => report is { IsLocal: false, Addresses.Count: > 0 });
        return CompareModels([.. reports.Select(report => hasOtherMachines && IsOnlyHere(report.Addresses) ? report with
        {
            Advice =
            [
                .. report.Advice,
                $"'{report.Node.Host}' means this machine only, so workers on other machines cannot reach it. "
                + "Use the name or address by which they know this machine.",
            ],
        } : report)]);
    }

    /// <summary>Checks the workers of a joined training, many of which can be reached only through a peer.</summary>
    public async Task<IReadOnlyList<NodeReport>> RunAsync(ClusterView view, CancellationToken ct = default) =>
        CompareModels(await Task.WhenAll(view.Workers.Select(async seen => seen switch
        {
            { State: WatchState.Running, Through: { } peer, Status: { } status } =>
                new NodeReport(seen.Node, NodeState.Running, [], IsLocal: false, [$"It answers through {peer}, as behind a router."])
                {
                    Greeting = new(status.Name, status.Clock, (ulong)status.Round, status.Fingerprint),
                },
            { State: WatchState.Left } => new(seen.Node, NodeState.NotRunning, [], IsLocal: false, []),
            { State: not WatchState.Running, Node.HasAddress: false } =>
                new(seen.Node, NodeState.NotRunning, [], IsLocal: false, ["It has not joined yet. 'dpwa invite' prints the line for it."]),
            { Failure.IsAway: true, IsAbsent: false } => new(seen.Node, NodeState.TimedOut, [], IsLocal: false,
                ["It answers neither here nor through a peer. If it has failed, run its line again: it gets its place back."]),
            _ => await CheckAsync(seen.Node, ct),
        })));

    private async Task<NodeReport> CheckAsync(WorkerAddress node, CancellationToken ct)
    {
        IReadOnlyList<IPAddress>? addresses = await hosts.ResolveAsync(node.Host, ct);
        if (addresses is null or [])
        {
            string advice = addresses is null
                ? $"Cannot look up the host '{node.Host}' because no name server answers. "
                    + "Check the network and the DNS settings of this machine, or use an IP address."
                : $"Unknown host '{node.Host}'. Correct the name, use an IP address, or add the host to DNS or to the hosts file.";
            return new(node, NodeState.Unresolved, [], IsLocal: false, [advice]);
        }

        bool isLocal = addresses.Any(hosts.IsOwn);
        if (node.Port == 0)
        {
            const string advice = "Its port is 0, which means a random port that other workers cannot find. Set a fixed port.";
            return new(node, NodeState.NoPort, addresses, isLocal, [advice]);
        }

        ProbeResult found = await ProbeAsync(node, addresses, ct);
        if (found.Outcome is ProbeOutcome.Refused && isLocal && ports.FindProblems([node]) is [var problem])
        {
            // The worker may have started since the first probe.
            found = await ProbeAsync(node, addresses, ct);
            if (found.Outcome is ProbeOutcome.Refused)
                return new(node, NodeState.CannotListen, addresses, isLocal, [Sentence(problem, node)]);
        }

        NodeState state = found.Outcome switch
        {
            ProbeOutcome.Running => NodeState.Running,
            ProbeOutcome.Stranger => NodeState.Stranger,
            ProbeOutcome.Refused => NodeState.NotRunning,
            ProbeOutcome.Silent or ProbeOutcome.TimedOut => NodeState.TimedOut,
            _ => NodeState.Unreachable,
        };
        string?[] texts = [found.Failure is { } failure ? $"{failure.Text.TrimEnd('.')}." : null, Advice(node, found)];
        return new(node, state, addresses, isLocal, [.. texts.OfType<string>()]) { Greeting = found.Greeting };
    }

    // A worker may not listen on all addresses of its host, which may even include another machine's. Use the best
    // result.
    private async Task<ProbeResult> ProbeAsync(WorkerAddress node, IReadOnlyList<IPAddress> addresses, CancellationToken ct)
    {
        ProbeResult[] found = await Task.WhenAll(addresses.Select(address => probe(node, new(address, node.Port), ct)));
        return found.MinBy(result => result.Outcome)!;
    }

    private static string? Advice(WorkerAddress node, ProbeResult found)
    {
        string place = node.Address;
        return (found.Outcome, found.Failure?.Kind) switch
        {
            (ProbeOutcome.Running or ProbeOutcome.Refused, _) => null,
            (ProbeOutcome.Silent, _) => $"{place} accepts connections but does not answer. Is the worker suspended, "
                + "is its machine very busy (then try a longer --timeout), or does another program listen there?",
            (ProbeOutcome.TimedOut, _) => $"No answer from {place}. Is the machine running, and does its firewall allow port {node.Port}?",
            (ProbeOutcome.Unreachable, _) => $"Cannot reach {node.Host}. Is its address correct, and is this machine in the same network?",
            (_, FailureKind.OtherCluster) => $"Another cluster uses {place}. Use other ports for one of the clusters, "
                + "or set the same 'cluster' for all workers of one cluster.",
            (_, FailureKind.WrongWorker) => "Names or addresses differ between configurations. Use the same file for all workers, "
                + $"and check which worker was started at {place}.",
            (_, FailureKind.NotAuthenticated) => $"This machine and the worker at {place} need matching certificates "
                + "or the same cluster key. 'dpwa cert' creates them.",
            // A worker closes connections that use another protocol version, and those beyond its maximum.
            (_, FailureKind.Closed) => $"Another program listens at {place}, or a worker that runs another version of Dpwa "
                + "or has reached its maximum number of connections.",
            _ => $"Another program or another version of Dpwa listens at {place}. Stop it, give this worker another port, "
                + "or install the same version everywhere.",
        };
    }

    /// <summary>
    /// Marks a worker that cannot listen because another one has its address and port, such as <c>localhost</c> and
    /// <c>127.0.0.1</c>.
    /// </summary>
    private static NodeReport CompareAddresses(NodeReport report, IEnumerable<NodeReport> all)
    {
        if (report.State is NodeState.Running or NodeState.NoPort) return report;
        NodeReport? duplicate = all.FirstOrDefault(other => other != report && other.Node.Port == report.Node.Port && IsSameHost(other));
        return duplicate is null ? report : report with
        {
            State = NodeState.CannotListen,
            Advice = [$"It has the same address and port as {duplicate.Node.Name}. Give one of them another port."],
        };

        // Two machines may have one address in common, such as that of Docker's network.
        bool IsSameHost(NodeReport other)
        {
            int shared = other.Addresses.Intersect(report.Addresses).Count();
            return shared > 0 && shared == Math.Min(other.Addresses.Count, report.Addresses.Count);
        }
    }

    /// <summary>
    /// Marks running workers whose model differs from that of the others, because they reject each other in every
    /// exchange. Without a majority, the model of the first worker counts.
    /// </summary>
    private static IReadOnlyList<NodeReport> CompareModels(IReadOnlyList<NodeReport> reports)
    {
        // OrderBy is stable. A worker without a model yet has the fingerprint 0.
        NodeReport[][] models =
        [
            .. from report in reports
               where report.Greeting is { Fingerprint: not 0 }
               group report by report.Greeting!.Value.Fingerprint into model
               orderby model.Count() descending
               select model.ToArray(),
        ];
        if (models.Length < 2) return reports;
        string others = Screen.Names([.. models[0].Select(report => report.Node.Name)]);
        string advice = $"Its model differs from that of {others}, so they cannot average. "
            + "Start all workers with the same program and settings.";
        var differing = models[1..].SelectMany(model => model).ToHashSet();
        return [.. reports.Select(report => differing.Contains(report)
            ? report with { State = NodeState.OtherModel, Advice = [.. report.Advice, advice] }
            : report)];
    }

    // A worker whose own host name is 127.0.1.1 listens on all addresses.
    private static bool IsOnlyHere(IReadOnlyList<IPAddress> addresses) =>
        addresses.Count > 0 && addresses.All(IPAddress.IsLoopback) && !addresses.Contains(SocketListener.DebianOwnName);

    private static string Sentence(string problem, WorkerAddress node)
    {
        // The output shows the place in the file anyway.
        string place = $"{node.Source}: ";
        string text = problem.StartsWith(place, StringComparison.Ordinal) ? problem[place.Length..] : problem;
        return $"{char.ToUpperInvariant(text[0])}{text[1..].TrimEnd('.')}.";
    }
}

/// <summary>The outcomes of a probe, the best first. If a host has several addresses, the best outcome counts.</summary>
internal enum ProbeOutcome
{
    Running,
    // Another program, or a worker of another name or cluster, answers or closes the connection.
    Stranger,
    // Something accepts the connection but does not answer in time.
    Silent,
    // The machine answers, but no program listens on the port.
    Refused,
    // The machine does not answer in time.
    TimedOut,
    // There is no route to the machine.
    Unreachable,
}

/// <param name="Greeting">The worker's answer; null unless it is running.</param>
/// <param name="Failure">The failure; null if there was none or the outcome is sufficient.</param>
internal sealed record ProbeResult(ProbeOutcome Outcome, WorkerGreeting? Greeting = null, Failure? Failure = null);

/// <summary>Tests addresses with the workers' own protocol, so the answer tells which worker it is.</summary>
/// <param name="timeout">The time that a worker has to answer, including the connection.</param>
internal sealed class NodeProbe(Operator me, DpwaOptions options, TimeSpan timeout)
{
    /// <summary>Tests whether a worker answers at an address. Network failures are returned, not thrown.</summary>
    public async Task<ProbeResult> ProbeAsync(WorkerAddress node, IPEndPoint endpoint, CancellationToken ct)
    {
        using var late = new CancellationTokenSource(timeout);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(late.Token, ct);
        try
        {
            WorkerAddress there = node with { Host = endpoint.Address.ToString(), Port = endpoint.Port };
            using WorkerQuery query = me.Query(there, options);
            return new(ProbeOutcome.Running, await query.GreetAsync(either.Token).WaitAsync(ct));
        }
        catch (TransportException e)
        {
            ct.ThrowIfCancellationRequested();
            return (e.Failure.Kind, e.InnerException) switch
            {
                (FailureKind.Unreachable, SocketException { SocketErrorCode: SocketError.ConnectionRefused }) => new(ProbeOutcome.Refused),
                (FailureKind.Unreachable, SocketException { SocketErrorCode: SocketError.TimedOut }) => new(ProbeOutcome.TimedOut),
                (FailureKind.ConnectTimedOut, _) => new(ProbeOutcome.TimedOut),
                (FailureKind.Unreachable, _) => new(ProbeOutcome.Unreachable, Failure: e.Failure),
                (FailureKind.TimedOut, _) => new(ProbeOutcome.Silent),
                // This side closed the connection because there was no answer.
                (FailureKind.Closed, _) when late.IsCancellationRequested => new(ProbeOutcome.Silent),
                _ => new(ProbeOutcome.Stranger, Failure: e.Failure),
            };
        }
        catch (OperationCanceledException)
        {
            ct.ThrowIfCancellationRequested();
            return new(ProbeOutcome.TimedOut);
        }
    }
}
