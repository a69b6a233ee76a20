using System.Net;
using System.Net.Sockets;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
using Dpwa.Transport;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Check;

/// <summary>The state of a worker, as docs/reference/cli.md describes it.</summary>
internal enum CheckState
{
    Running,
    OtherModel,
    AuthFailed,
    Mismatch,
    NotRunning,
    NoPort,
    Unresolved,
    TimedOut,
    Unreachable,
    CannotListen,
}

internal sealed record WorkerReport(
    WorkerAddress Endpoint, CheckState State, IReadOnlyList<IPAddress> Addresses, bool IsLocal, IReadOnlyList<string> Advice)
{
    /// <summary>The fingerprint of the worker's model, or 0 if it has none yet; null unless the worker is running.</summary>
    public ulong? Fingerprint { get; init; }

    public bool HasAnswered => Fingerprint is not null;

    /// <summary>true if something is wrong. A worker that has not been started is not a problem.</summary>
    public bool IsProblem => State is not (CheckState.Running or CheckState.NotRunning or CheckState.NoPort);
}

/// <summary>Checks from this machine whether each worker can be reached, and says how to fix problems.</summary>
/// <remarks>
/// <c>dpwa check</c> calls this first, and passes the reports to <see cref="Diagnosis"/>. Each worker's host is resolved,
/// all its addresses are probed in parallel, and the best outcome counts. The reports are then compared to find workers
/// that share a port or have different models. The class has no mutable state.
/// </remarks>
/// <param name="probe">Connects to the workers, as <see cref="WorkerProbe.ProbeAsync"/> does.</param>
internal sealed class ClusterCheck(
    IHostLookup hosts, Func<WorkerAddress, IPEndPoint, CancellationToken, Task<ProbeResult>> probe, PortCheck ports)
{
    /// <summary>Checks all workers in parallel, and returns a report for each, in the same order.</summary>
    public async Task<IReadOnlyList<WorkerReport>> RunAsync(IReadOnlyList<WorkerAddress> workers, CancellationToken ct = default)
    {
        WorkerReport[] reports = await Task.WhenAll(workers.Select(worker => CheckAsync(worker, ct)));
        reports = [.. reports.Select(report => CompareAddresses(report, reports))];
        bool hasOtherMachines = reports.Any(report => report is { IsLocal: false, Addresses.Count: > 0 });
        if (hasOtherMachines) reports = [.. reports.Select(WarnOfLoopback)];
        return CompareModels(reports);
    }

    /// <summary>Checks the workers of a run with a token, many of which can be reached only through a peer.</summary>
    public async Task<IReadOnlyList<WorkerReport>> RunAsync(ClusterView view, CancellationToken ct = default)
    {
        WorkerReport[] reports = await Task.WhenAll(view.Workers.Select(worker => CheckWatchedAsync(worker, ct)));
        return CompareModels(reports);
    }

    /// <summary>Makes a report from the result of a status query, and probes the worker only if that leaves questions open.</summary>
    private async Task<WorkerReport> CheckWatchedAsync(WorkerView seen, CancellationToken ct) =>
        seen switch
        {
            { State: WatchState.Running, Through: { } peer, Status: { } status } =>
                new WorkerReport(seen.Endpoint, CheckState.Running, [], IsLocal: false,
                    [$"This worker is reachable only through {peer}. It is probably behind NAT."])
                {
                    Fingerprint = status.Fingerprint,
                },
            { State: WatchState.Left } => new WorkerReport(seen.Endpoint, CheckState.NotRunning, [], IsLocal: false, []),
            { State: not WatchState.Running, Endpoint.HasAddress: false } =>
                new WorkerReport(seen.Endpoint, CheckState.NotRunning, [], IsLocal: false,
                    ["This worker has not joined yet. Run 'dpwa token' to print the token for its machine."]),
            { Failure.IsAway: true, IsAbsent: false } => new WorkerReport(seen.Endpoint, CheckState.TimedOut, [], IsLocal: false,
                [
                    "This worker does not respond, directly or through a peer. "
                    + "If it has crashed, run the join command again on its machine to rejoin with the same rank.",
                ]),
            _ => await CheckAsync(seen.Endpoint, ct),
        };

    private async Task<WorkerReport> CheckAsync(WorkerAddress worker, CancellationToken ct)
    {
        IReadOnlyList<IPAddress>? addresses = await hosts.ResolveAsync(worker.Host, ct);
        if (addresses is null or [])
        {
            string advice = addresses is null
                ? $"Cannot resolve the host '{worker.Host}': the DNS lookup failed. "
                    + "Check the network and the DNS settings of this machine, or use an IP address."
                : $"Unknown host '{worker.Host}'. Correct the name, use an IP address, or add the host to DNS or to the hosts file.";
            return new WorkerReport(worker, CheckState.Unresolved, [], IsLocal: false, [advice]);
        }

        bool isLocal = addresses.Any(hosts.IsOwn);
        if (worker.Port == 0)
        {
            const string advice = "Port 0 selects a random port, so other workers cannot find this worker. Set a fixed port.";
            return new WorkerReport(worker, CheckState.NoPort, addresses, isLocal, [advice]);
        }

        ProbeResult found = await ProbeAsync(worker, addresses, ct);
        if (found.Outcome is ProbeOutcome.Refused && isLocal && ports.FindProblems([worker]) is [var problem])
        {
            // The worker may have started since the first probe.
            found = await ProbeAsync(worker, addresses, ct);
            if (found.Outcome is ProbeOutcome.Refused)
                return new WorkerReport(worker, CheckState.CannotListen, addresses, isLocal, [AsSentence(problem, worker)]);
        }

        CheckState state = found.Outcome switch
        {
            ProbeOutcome.Running => CheckState.Running,
            ProbeOutcome.Mismatch when found.Failure is { Kind: FailureKind.NotAuthenticated } => CheckState.AuthFailed,
            ProbeOutcome.Mismatch => CheckState.Mismatch,
            ProbeOutcome.Refused => CheckState.NotRunning,
            ProbeOutcome.Silent or ProbeOutcome.TimedOut => CheckState.TimedOut,
            _ => CheckState.Unreachable,
        };
        List<string> sentences = [];
        if (found.Failure is { } failure) sentences.Add($"{failure.Text.TrimEnd('.')}.");
        if (Advice(worker, found) is { } remedy) sentences.Add(remedy);
        return new WorkerReport(worker, state, addresses, isLocal, sentences) { Fingerprint = found.Fingerprint };
    }

    // A worker may not listen on all addresses of its host, which may even include another machine's. Use the best
    // result.
    private async Task<ProbeResult> ProbeAsync(WorkerAddress worker, IReadOnlyList<IPAddress> addresses, CancellationToken ct)
    {
        ProbeResult[] found = await Task.WhenAll(addresses.Select(address => probe(worker, new IPEndPoint(address, worker.Port), ct)));
        return found.MinBy(result => result.Outcome)!;
    }

    private static string? Advice(WorkerAddress worker, ProbeResult found)
    {
        string address = worker.Address;
        return (found.Outcome, found.Failure?.Kind) switch
        {
            (ProbeOutcome.Running or ProbeOutcome.Refused, _) => null,
            (ProbeOutcome.Silent, _) => $"{address} accepts connections but does not respond. The worker may be suspended or "
                + "overloaded (try a longer --timeout), or another program may be using the port.",
            (ProbeOutcome.TimedOut, _) =>
                $"The connection to {address} timed out. Check that the machine is up and its firewall allows port {worker.Port}.",
            (ProbeOutcome.Unreachable, _) => $"Cannot reach {worker.Host}. Check the address, and that this machine has a route to it.",
            (_, FailureKind.OtherCluster) => $"A worker of another cluster is using {address}. Give the two clusters different ports, "
                + "or set the same 'cluster' value on all workers that belong together.",
            (_, FailureKind.WrongWorker) => "The workers' configurations disagree on names or addresses. Use the same file for all "
                + $"workers, and check which worker was started at {address}.",
            (_, FailureKind.NotAuthenticated) => "See docs/guides/encryption.md.",
            (_, FailureKind.Closed) => $"Either another program is listening at {address}, or the worker has reached its connection limit.",
            _ => $"Another program or a different version of Dpwa is listening at {address}. Stop it, give this worker another port, "
                + "or install the same version on all machines.",
        };
    }

    /// <summary>
    /// Marks a worker that cannot listen because another one has its address and port, such as <c>localhost</c> and
    /// <c>127.0.0.1</c>.
    /// </summary>
    private static WorkerReport CompareAddresses(WorkerReport report, IEnumerable<WorkerReport> all)
    {
        if (report.State is CheckState.Running or CheckState.NoPort) return report;
        WorkerReport? duplicate =
            all.FirstOrDefault(other => other != report && other.Endpoint.Port == report.Endpoint.Port && IsSameHost(other));
        return duplicate is null ? report : report with
        {
            State = CheckState.CannotListen,
            Advice = [$"This worker has the same address and port as {duplicate.Endpoint.Name}. Give one of them another port."],
        };

        // Two machines may have one address in common, such as that of Docker's network.
        bool IsSameHost(WorkerReport other)
        {
            int shared = other.Addresses.Intersect(report.Addresses).Count();
            return shared > 0 && shared == Math.Min(other.Addresses.Count, report.Addresses.Count);
        }
    }

    /// <summary>
    /// Marks running workers whose model differs from that of the others, because they reject each other in every
    /// exchange. Without a majority, the model of the first worker counts.
    /// </summary>
    private static IReadOnlyList<WorkerReport> CompareModels(IReadOnlyList<WorkerReport> reports)
    {
        // OrderBy is stable. A worker without a model yet has the fingerprint 0.
        WorkerReport[][] models =
        [
            .. from report in reports
               where report.Fingerprint > 0
               group report by report.Fingerprint!.Value into model
               orderby model.Count() descending
               select model.ToArray(),
        ];
        if (models.Length < 2) return reports;
        string others = Screen.Names([.. models[0].Select(report => report.Endpoint.Name)]);
        string advice = $"This worker's model differs from that of {others}, so they cannot average their parameters. "
            + "Start all workers with the same program and settings.";
        var differing = models[1..].SelectMany(model => model).ToHashSet();
        return [.. reports.Select(report => differing.Contains(report)
            ? report with { State = CheckState.OtherModel, Advice = [.. report.Advice, advice] }
            : report)];
    }

    private static WorkerReport WarnOfLoopback(WorkerReport report)
    {
        if (!ListensOnlyOnLoopback(report.Addresses)) return report;
        string advice = $"Workers on other machines cannot reach it, because '{report.Endpoint.Host}' is a loopback address. "
            + "Use this machine's network name or IP address.";
        return report with { Advice = [.. report.Advice, advice] };
    }

    // A worker whose own host name is 127.0.1.1 listens on all addresses.
    private static bool ListensOnlyOnLoopback(IReadOnlyList<IPAddress> addresses) =>
        addresses.Count > 0 && addresses.All(IPAddress.IsLoopback) && !addresses.Contains(SocketListener.DebianOwnName);

    private static string AsSentence(string problem, WorkerAddress worker)
    {
        // The output already starts with the file and line.
        string source = $"{worker.Source}: ";
        string text = problem.StartsWith(source, StringComparison.Ordinal) ? problem[source.Length..] : problem;
        return $"{char.ToUpperInvariant(text[0])}{text[1..].TrimEnd('.')}.";
    }
}

/// <summary>The outcomes of a probe, the best first. If a host has several addresses, the best outcome counts.</summary>
internal enum ProbeOutcome
{
    Running,
    // Another program, or a worker of another name or cluster, answers or closes the connection.
    Mismatch,
    // Something accepts the connection but does not answer in time.
    Silent,
    // The machine answers, but no program listens on the port.
    Refused,
    // The machine does not answer in time.
    TimedOut,
    // There is no route to the machine.
    Unreachable,
}

/// <param name="Fingerprint">The fingerprint of the worker's model, or 0; null unless it is running.</param>
/// <param name="Failure">The failure; null if there was none or the outcome is sufficient.</param>
internal sealed record ProbeResult(ProbeOutcome Outcome, ulong? Fingerprint = null, Failure? Failure = null);

/// <summary>Tests addresses with the workers' own protocol, so the answer tells which worker it is.</summary>
internal sealed class WorkerProbe(Operator me)
{
    /// <summary>Tests whether a worker answers at an address. Network failures are returned, not thrown.</summary>
    public async Task<ProbeResult> ProbeAsync(WorkerAddress worker, IPEndPoint endpoint, CancellationToken ct)
    {
        using var deadline = new CancellationTokenSource(me.Options.Timeout);
        using var linked = CancellationTokenSource.CreateLinkedTokenSource(deadline.Token, ct);
        try
        {
            WorkerAddress there = worker with { Host = endpoint.Address.ToString(), Port = endpoint.Port };
            using WorkerQuery query = me.Query(there);
            return new(ProbeOutcome.Running, await query.GreetAsync(linked.Token).WaitAsync(ct));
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
                (FailureKind.Closed, _) when deadline.IsCancellationRequested => new(ProbeOutcome.Silent),
                _ => new(ProbeOutcome.Mismatch, Failure: e.Failure),
            };
        }
        catch (OperationCanceledException)
        {
            ct.ThrowIfCancellationRequested();
            return new(ProbeOutcome.TimedOut);
        }
    }
}
