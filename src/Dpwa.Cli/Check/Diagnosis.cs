using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Transport.Security;

namespace Dpwa.Cli.Check;

internal enum FindingKind
{
    Version,
    Configuration,
    // Others fail to exchange with the worker, although it is running.
    Link,
    SlowLink,
    // The worker's certificate or key is invalid or expires soon.
    Identity,
    // The worker answers, but does not report its status.
    NoStatus,
    // Other workers exchange with it, but this machine cannot reach it.
    OnlyHere,
    // Two processes use the worker's name.
    DuplicateName,
}

/// <param name="IsProblem">true if exchanges fail or will fail; false if the finding is only a warning.</param>
internal sealed record Finding(string Worker, FindingKind Kind, bool IsProblem, string Text);

/// <summary>Finds problems of the setup and the network in what workers report. <c>dpwa status</c> shows those of the training.</summary>
/// <remarks>
/// <see cref="ClusterCheck"/> sees only what this machine can reach. <c>dpwa check</c> then calls <see cref="Examine"/>,
/// which compares what the running workers report about their versions, peers and links, and loads the keys of local
/// workers.
/// </remarks>
internal static class Diagnosis
{
    /// <summary>A certificate that expires within this time causes a warning.</summary>
    private static readonly TimeSpan ExpiryWarningPeriod = TimeSpan.FromDays(14);

    // An exchange proves for this long that the peer is running.
    private static readonly TimeSpan MaxExchangeAge = TimeSpan.FromMinutes(1);

    /// <summary>Returns all findings, in the order of the workers.</summary>
    /// <param name="view">The same workers in the same order, with their last exchanges; null if none is running.</param>
    public static IReadOnlyList<Finding> Examine(DpwaOptions options, IReadOnlyList<WorkerReport> reports, ClusterView? view)
    {
        var found = reports.Where(report => report.IsLocal).SelectMany(report => CheckIdentity(options, report)).ToList();
        if (view is not null)
        {
            IReadOnlyList<WorkerLink> links = Links.Of(view);
            IEnumerable<Finding?> seen = reports.Zip(
                view.Workers, (report, worker) => report.HasAnswered ? FindMissingStatus(worker) : FindUnreachableFromHere(report, view));
            found.AddRange(seen.OfType<Finding>());
            found.AddRange([.. DuplicateNames(view), .. CompareVersions(view)]);

            // In a run with a token, machines may know a worker by different addresses, such as tunnels, so do not compare them.
            if (options.Discovery?.Gossip is null) found.AddRange(CompareConfigurations(view));
            found.AddRange([.. Links.Failures(view, links), .. Links.Slow(view, links)]);
        }

        var indexes = reports.Select((report, index) => (report.Endpoint.Name, index)).ToDictionary(StringComparer.Ordinal);
        return [.. found.OrderBy(finding => indexes[finding.Worker])];
    }

    /// <summary>Returns a finding for each worker whose name two processes use. Any worker can notice this.</summary>
    public static IEnumerable<Finding> DuplicateNames(ClusterView view)
    {
        var duplicateNames = view.Running.SelectMany(worker => worker.Status!.DuplicateNames).ToHashSet(StringComparer.Ordinal);
        return from worker in view.Workers
               let name = worker.Endpoint.Name
               where duplicateNames.Contains(name)
               select new Finding(name, FindingKind.DuplicateName, IsProblem: true,
                   $"Two processes are running as {name}. Stop one of them, or give it a different name with DPWA_NAME.");
    }

    /// <summary>Checks the certificate of <c>tls</c>, or the secret of <c>cluster_key</c>, of a worker of this machine.</summary>
    private static IEnumerable<Finding> CheckIdentity(DpwaOptions options, WorkerReport report)
    {
        string name = report.Endpoint.Name;
        try
        {
            // Certificates that are derived from a cluster key do not expire: each process creates its own.
            if (WorkerIdentity.Load(options, name) is not { } identity || options.Tls is null) return [];
            if (identity.ValidUntil - options.TimeProvider.GetUtcNow() > ExpiryWarningPeriod) return [];
            return
            [
                Warning(name, FindingKind.Identity,
                    $"This worker's certificate or its CA certificate expires on {identity.ValidUntil:yyyy-MM-dd}. Renew it, "
                    + "copy the new files to the worker's machine, and restart the worker."),
            ];
        }
        catch (DpwaConfigurationException e)
        {
            // A running worker has already read its key, and needs the file only after a restart.
            bool isRunning = report.HasAnswered;
            string consequence = isRunning ? "will fail to authenticate after a restart" : "cannot authenticate";
            return e.Errors.Select(error =>
                new Finding(name, FindingKind.Identity, IsProblem: !isRunning, $"This worker {consequence}: {error}."));
        }
    }

    private static Finding? FindMissingStatus(WorkerView worker) => worker.Failure is not { } failure ? null
        : Warning(worker.Endpoint.Name, FindingKind.NoStatus,
            $"This worker is reachable but does not report its status: {failure.Sentence.TrimEnd('.')}.");

    /// <summary>
    /// Finds a worker that other workers can reach but this machine cannot. The cause is the network between them and
    /// this machine.
    /// </summary>
    private static Finding? FindUnreachableFromHere(WorkerReport report, ClusterView view)
    {
        // If a port of this machine refuses connections, nothing listens on it.
        if (report is { IsLocal: true, State: CheckState.NotRunning or CheckState.CannotListen }) return null;
        string name = report.Endpoint.Name;
        (string Name, TimeSpan Ago)[] others = (
            from worker in view.Running
            where worker.Status!.Peers.Any(peer => peer.Name == name && peer.LastError is null)
            let last = worker.News.LastOrDefault(exchange => exchange.Peer == name && exchange.Outcome is UpdateOutcome.Averaged)
            let ago = worker.Status!.Now - last.At
            where last.Peer is not null && ago < MaxExchangeAge
            select (worker.Endpoint.Name, Ago: ago)).ToArray();
        if (others.Length == 0) return null;
        string peers = Screen.Names([.. others.Select(other => other.Name)]);
        return Warning(name, FindingKind.OnlyHere,
            $"This machine cannot reach the worker, although {peers} communicated with it "
            + $"{others.Min(other => other.Ago).TotalSeconds:0.#} s ago. If it is still running, check your routing and firewall rules, "
            + $"and make sure that {report.Endpoint.Host} resolves to the correct address on this machine.");
    }

    private static IEnumerable<Finding> CompareVersions(ClusterView view)
    {
        // OrderBy is stable: without a majority, the version of the first worker counts.
        IGrouping<string, WorkerView>[] versions =
            [.. view.Running.GroupBy(worker => worker.Status!.Version).OrderByDescending(version => version.Count())];
        if (versions.Length < 2) return [];
        string[] most = [.. versions[0].Select(worker => worker.Endpoint.Name)];
        string others = $"{Screen.Names(most)} {(most.Length == 1 ? "runs" : "run")} {versions[0].Key}";
        return from version in versions.Skip(1)
               from worker in version
               select Warning(worker.Endpoint.Name, FindingKind.Version,
                   $"This worker runs Dpwa {version.Key}, but {others}. Install the same version on all machines.");
    }

    /// <summary>
    /// Finds workers that do not know a worker of this configuration or expect it at another address. Usually they were
    /// started with another file; a program that adds and removes peers is another possible reason, so this is not a
    /// problem by itself.
    /// </summary>
    private static IEnumerable<Finding> CompareConfigurations(ClusterView view)
    {
        const string remedy = "It may have been started with a different configuration. "
            + "Use the same file for all workers, and restart those that loaded an older version.";
        foreach (WorkerView worker in view.Running)
        {
            ILookup<string, PeerStatus> known = worker.Status!.Peers.ToLookup(peer => peer.Name, StringComparer.Ordinal);
            WorkerAddress[] others = [.. view.Workers.Select(other => other.Endpoint).Where(other => other.Name != worker.Endpoint.Name)];
            string[] missing = [.. others.Select(other => other.Name).Where(name => !known.Contains(name))];
            if (missing.Length > 0)
            {
                yield return Warning(worker.Endpoint.Name, FindingKind.Configuration,
                    $"This worker's peer list does not include {Screen.Names(missing)}. {remedy}");
            }
            foreach (WorkerAddress other in others)
            {
                string address = other.Address;
                string? expected = known[other.Name].FirstOrDefault()?.Endpoint;
                if (other.Port == 0 || string.IsNullOrEmpty(expected) || expected == address) continue;
                yield return Warning(worker.Endpoint.Name, FindingKind.Configuration,
                    $"This worker expects {other.Name} at {expected}, but this configuration says {address}. {remedy}");
            }
        }
    }

    private static Finding Warning(string worker, FindingKind kind, string text) => new(worker, kind, IsProblem: false, text);
}
