using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Dpwa.Security;

namespace Dpwa.Cli.Check;

internal enum FindingKind
{
    Version,
    Clock,
    Configuration,
    // Others fail to exchange with the worker, although it is running.
    Link,
    SlowLink,
    // The worker's parameters contained a NaN or an infinity.
    NotFinite,
    // Most of the worker's last exchanges failed.
    Failing,
    // The worker's certificate or key is invalid or expires soon.
    Identity,
    // The worker answers, but does not report its status.
    NoStatus,
    // Other workers exchange with it, but this machine cannot reach it.
    OnlyHere,
    // Two processes use the worker's name.
    DuplicateName,
    // Workers have made a decision that affects the model.
    Decision,
}

/// <param name="IsProblem">true if exchanges fail or will fail; false if the finding is only a warning.</param>
internal sealed record Finding(string Node, FindingKind Kind, bool IsProblem, string Text);

/// <summary>Finds problems from what running workers report, and suggests solutions.</summary>
internal static class Diagnosis
{
    // Training does not depend on the time, but certificates and the times in logs do.
    private static readonly TimeSpan ClockTolerance = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan ExpiresSoon = TimeSpan.FromDays(14);

    // An exchange proves for this long that the peer is running.
    private static readonly TimeSpan Recently = TimeSpan.FromMinutes(1);

    /// <summary>Returns all findings, in the order of the workers.</summary>
    /// <param name="view">The same workers in the same order, with their last exchanges; null if none is running.</param>
    public static IReadOnlyList<Finding> Examine(DpwaOptions options, IReadOnlyList<NodeReport> reports, ClusterView? view)
    {
        var found = reports.Where(report => report.IsLocal).SelectMany(report => Identity(options, report)).ToList();
        if (view is not null)
        {
            IReadOnlyList<NodeLink> links = Links.Of(view);
            IEnumerable<Finding?> seen = reports.Zip(
                view.Workers, (report, node) => report.Greeting is null ? OnlyHere(report, view) : NoStatus(node));
            found.AddRange(seen.OfType<Finding>());
            found.AddRange([.. DuplicateNames(view), .. Versions(view), .. Clocks(view)]);

            // With gossip, each machine has other addresses: its own, and those of its tunnels.
            found.AddRange(options.Discovery?.Gossip is null ? Configurations(view) : []);
            found.AddRange([.. Links.Failures(view, links), .. Links.Slow(view, links), .. NotFinite(view), .. Failing(view)]);
            found.AddRange(Decisions(view));
        }

        var places = reports.Select((report, place) => (report.Node.Name, place)).ToDictionary(StringComparer.Ordinal);
        return [.. found.OrderBy(finding => places[finding.Node])];
    }

    /// <summary>Returns a finding for each worker whose name two processes use. Any worker can notice this.</summary>
    public static IEnumerable<Finding> DuplicateNames(ClusterView view)
    {
        var duplicateNames = view.Running.SelectMany(node => node.Status!.DuplicateNames).ToHashSet(StringComparer.Ordinal);
        return from node in view.Workers
               let name = node.Node.Name
               where duplicateNames.Contains(name)
               select new Finding(name, FindingKind.DuplicateName, IsProblem: true,
                   $"Two processes run as {name}. Stop one of them, or give it its own name (DPWA_NAME).");
    }

    /// <summary>Checks the certificate of <c>tls</c>, or the secret of <c>cluster_key</c>, of a worker of this machine.</summary>
    private static IEnumerable<Finding> Identity(DpwaOptions options, NodeReport report)
    {
        string name = report.Node.Name;
        try
        {
            // Certificates that are derived from a cluster key do not expire: each process creates its own.
            if (WorkerIdentity.Load(options, name) is not { } identity || options.Tls is null) return [];
            if (identity.ValidUntil - options.TimeProvider.GetUtcNow() > ExpiresSoon) return [];
            return
            [
                Warning(name, FindingKind.Identity,
                    $"Its certificate or its authority's certificate expires on {identity.ValidUntil:yyyy-MM-dd}. Create a new one "
                    + "before that date ('dpwa cert FOLDER --renew'), copy it to the worker's machine and restart the worker."),
            ];
        }
        catch (DpwaConfigurationException e)
        {
            // A running worker has already read its key, and needs the file only after a restart.
            bool isRunning = report.Greeting is not null;
            string who = isRunning ? "After a restart, it" : "It";
            return e.Errors.Select(error =>
                new Finding(name, FindingKind.Identity, !isRunning, $"{who} cannot prove its identity: {error}."));
        }
    }

    private static Finding? NoStatus(NodeView node) => node.Failure is not { } failure ? null
        : Warning(node.Node.Name, FindingKind.NoStatus, $"It answers, but does not report its status: {failure.Sentence.TrimEnd('.')}.");

    /// <summary>
    /// Finds a worker that other workers can reach but this machine cannot. The cause is the network between them and
    /// this machine.
    /// </summary>
    private static Finding? OnlyHere(NodeReport report, ClusterView view)
    {
        // If a port of this machine refuses connections, nothing listens on it.
        if (report is { IsLocal: true, State: NodeState.NotRunning or NodeState.CannotListen }) return null;
        string name = report.Node.Name;
        (string Name, TimeSpan Ago)[] others = (
            from node in view.Running
            where node.Status!.Peers.Any(peer => peer.Name == name && peer.LastError is null)
            let last = node.News.LastOrDefault(exchange => exchange.Peer == name && exchange.Outcome is UpdateOutcome.Averaged)
            let ago = node.Status!.Now - last.At
            where last.Peer is not null && ago < Recently
            select (node.Node.Name, Ago: ago)).ToArray();
        if (others.Length == 0) return null;
        string who = $"{Screen.Names([.. others.Select(other => other.Name)])} {(others.Length == 1 ? "exchanges" : "exchange")}";
        return Warning(name, FindingKind.OnlyHere, $"{who} with it, most recently {others.Min(other => other.Ago).TotalSeconds:0.#} s ago, "
            + "but this machine cannot reach it. If it has not just stopped, check the route from here, firewalls, "
            + $"and which address {report.Node.Host} has on this machine.");
    }

    private static IEnumerable<Finding> Versions(ClusterView view)
    {
        // OrderBy is stable: without a majority, the version of the first worker counts.
        IGrouping<string, NodeView>[] versions =
            [.. view.Running.GroupBy(node => node.Status!.Version).OrderByDescending(version => version.Count())];
        if (versions.Length < 2) return [];
        string[] most = [.. versions[0].Select(node => node.Node.Name)];
        string others = $"{Screen.Names(most)} {(most.Length == 1 ? "runs" : "run")} {versions[0].Key}";
        return from version in versions.Skip(1)
               from node in version
               select Warning(node.Node.Name, FindingKind.Version,
                   $"It runs Dpwa {version.Key}, but {others}. Install the same version everywhere.");
    }

    private static IEnumerable<Finding> Clocks(ClusterView view)
    {
        foreach (NodeView node in view.Running)
        {
            // The comparison may be wrong by half of the round trip.
            if (node is not { ClockOffset: { } offset, RoundTrip: { } roundTrip }) continue;
            if (offset.Duration() - roundTrip / 2 < ClockTolerance) continue;
            string apart = $"{offset.Duration().TotalSeconds:N1} s {(offset > TimeSpan.Zero ? "ahead of" : "behind")}";
            yield return Warning(node.Node.Name, FindingKind.Clock,
                $"Its clock is {apart} this machine's clock (±{roundTrip.TotalSeconds / 2:0.###} s). Times in logs cannot be compared, "
                + "and certificates may seem expired or not yet valid. Synchronize both clocks over the network (NTP).");
        }
    }

    /// <summary>
    /// Finds workers that do not know a worker of this configuration or expect it at another address. Usually they were
    /// started with another file; a program that adds and removes peers is another possible reason, so this is not a
    /// problem by itself.
    /// </summary>
    private static IEnumerable<Finding> Configurations(ClusterView view)
    {
        const string remedy = "Was it started with another configuration? "
            + "Use the same file for all workers, and restart those that have an older one.";
        foreach (NodeView node in view.Running)
        {
            ILookup<string, PeerStatus> known = node.Status!.Peers.ToLookup(peer => peer.Name, StringComparer.Ordinal);
            WorkerAddress[] others = [.. view.Workers.Select(other => other.Node).Where(other => other.Name != node.Node.Name)];
            string[] missing = [.. others.Select(other => other.Name).Where(name => !known.Contains(name))];
            if (missing.Length > 0)
                yield return Warning(node.Node.Name, FindingKind.Configuration, $"It does not know {Screen.Names(missing)}. {remedy}");
            foreach (WorkerAddress other in others)
            {
                string place = other.Address;
                string? expected = known[other.Name].FirstOrDefault()?.Endpoint;
                if (other.Port == 0 || string.IsNullOrEmpty(expected) || expected == place) continue;
                yield return Warning(node.Node.Name, FindingKind.Configuration,
                    $"It expects {other.Name} at {expected}, but in this configuration the address is {place}. {remedy}");
            }
        }
    }

    private static IEnumerable<Finding> NotFinite(ClusterView view) =>
        from node in view.Running
        let times = node.Status!.ModelReplacements
        where times > 0
        select Warning(node.Node.Name, FindingKind.NotFinite,
            $"Its parameters contained a NaN or an infinity {(times == 1 ? "once" : $"{times:N0} times")}, and it continued from "
            + "the other workers' shared state. If this happens again, lower its learning rate, "
            + "and reset the optimizer's momentum whenever UpdateResult.ModelWasReplaced is true.");

    /// <summary>Finds workers for which more than half of the last exchanges failed. Older failures do not count.</summary>
    private static IEnumerable<Finding> Failing(ClusterView view)
    {
        const int enough = 20;
        if (view.Running.Count() < 2) yield break;
        foreach (NodeView node in view.Running)
        {
            int failed = node.News.Count(exchange => exchange.Outcome.IsFailure());
            int tried = failed + node.News.Count(exchange => exchange.Outcome is UpdateOutcome.Averaged);
            if (tried < enough || failed * 2 <= tried) continue;
            string last = node.LastFailure?.Reason is { } reason ? $" The last failure: {reason.TrimEnd('.')}." : "";
            yield return Warning(node.Node.Name, FindingKind.Failing, $"Of its last {tried:N0} exchanges, {failed:N0} failed.{last}");
        }
    }

    private static IEnumerable<Finding> Decisions(ClusterView view) =>
        from decision in ClusterDecision.Of(view)
        select Warning(decision.Node, FindingKind.Decision, $"{decision.Text}. {decision.Advice}".TrimEnd());

    private static Finding Warning(string node, FindingKind kind, string text) => new(node, kind, IsProblem: false, text);
}
