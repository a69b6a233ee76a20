using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Spectre.Console;

namespace Dpwa.Cli.Check;

/// <summary>A link from one running worker to another, as the first one sees it.</summary>
internal sealed record WorkerLink(string From, string To, PeerStatus Seen);

/// <summary>
/// Finds problems between workers that are both running, such as a slow network or a firewall that blocks one
/// direction.
/// </summary>
/// <remarks>
/// Nothing is measured here. Each worker keeps statistics about its peers, and <c>dpwa check</c> reads them from its
/// status. A link has a direction, so a pair of workers has two, and comparing them reveals a one-way block.
/// </remarks>
internal static class Links
{
    // A link is slow if its speed is below this fraction of the median.
    private const double SlowShare = 0.1;

    // After this many failures in a row, the next attempts will probably fail too. One or two may be due to a peer that
    // was restarting.
    private const int PersistentFailures = 3;

    // Speeds are compared only if at least this many links have been measured.
    private const int MinLinksForMedian = 3;

    /// <summary>Returns the links between running workers that have been used at least once.</summary>
    public static IReadOnlyList<WorkerLink> Of(ClusterView view)
    {
        var running = view.Running.Select(worker => worker.Endpoint.Name).ToHashSet(StringComparer.Ordinal);
        return
        [
            .. from worker in view.Running
               from peer in worker.Status!.Peers
               where peer.Name != worker.Endpoint.Name && running.Contains(peer.Name) && (peer.Exchanges > 0 || peer.Failures > 0)
               select new WorkerLink(worker.Endpoint.Name, peer.Name, peer),
        ];
    }

    /// <summary>Builds a table: rows start exchanges, columns are their peers.</summary>
    public static Table Table(IReadOnlyList<WorkerLink> links, IReadOnlyList<string> workers)
    {
        Table table = new Table().Border(Screen.Border).AddColumn("from \\ to");
        foreach (string worker in workers) table.AddColumn(new TableColumn(new Text(worker)));
        foreach (string from in workers)
        {
            IEnumerable<PeerStatus?> seen = workers.Select(to => links.FirstOrDefault(link => link.From == from && link.To == to)?.Seen);
            table.AddRow([new Text(from), .. seen.Select(Cell)]);
        }

        return table;
    }

    /// <summary>
    /// Finds running workers with which others fail to exchange. Failures of the same kind are combined into one
    /// finding.
    /// </summary>
    public static IEnumerable<Finding> Failures(ClusterView view, IReadOnlyList<WorkerLink> links)
    {
        IEnumerable<IGrouping<(string, FailureKind, bool), WorkerLink>> groups = links
            .Where(link => link.Seen.IsFailing)
            .GroupBy(link => (link.To, link.Seen.LastFailure, link.Seen.FailuresInARow >= PersistentFailures));
        foreach (IGrouping<(string, FailureKind, bool), WorkerLink> alike in groups)
        {
            (string to, FailureKind kind, bool isProblem) = alike.Key;
            string who = Screen.Names([.. alike.Select(link => link.From)]);
            long tries = alike.Min(link => link.Seen.FailuresInARow);
            string howOften = tries > 1 ? $" {tries:N0} times in a row" : "";
            string error = alike.First().Seen.LastError!.TrimEnd('.');

            WorkerAddress target = view.Workers.First(worker => worker.Endpoint.Name == to).Endpoint;
            string advice = Advice(target, kind, isProblem, [.. alike], links);
            yield return new Finding(to, FindingKind.Link, isProblem,
                $"This worker is running, but {who} failed to exchange with it{howOften}: {error}.{advice}");
        }
    }

    /// <summary>Finds links that are much slower than the others.</summary>
    public static IEnumerable<Finding> Slow(ClusterView view, IReadOnlyList<WorkerLink> links)
    {
        double[] speeds = [.. links.Select(link => link.Seen.Throughput).OfType<double>().Order()];
        if (speeds.Length < MinLinksForMedian) yield break;
        double median = speeds[speeds.Length / 2];
        foreach (WorkerLink link in links.Where(link => link.Seen.Throughput < SlowShare * median))
        {
            double speed = link.Seen.Throughput!.Value;
            long bytes = view.Workers.First(worker => worker.Endpoint.Name == link.To).Status!.SnapshotBytes;
            yield return new Finding(link.From, FindingKind.SlowLink, IsProblem: false,
                $"This worker receives parameters from {link.To} at only {Numbers.Bytes(speed)}/s "
                + $"(median of all links: {Numbers.Bytes(median)}/s), so sending the {Numbers.Bytes(bytes)} model takes "
                + $"{bytes / speed:0.##} s. Check the network between the two machines.");
        }
    }

    /// <summary>Returns what to do about failing links to a worker, with a leading space; empty if there is no advice.</summary>
    private static string Advice(
        WorkerAddress worker, FailureKind kind, bool isProblem, WorkerLink[] failing, IReadOnlyList<WorkerLink> links)
    {
        if (kind is FailureKind.TimedOut)
        {
            return " It does respond to this machine, so it may hang intermittently, or its machine or the network may be overloaded. "
                + "If it is just slow, increase 'timeout_ms'.";
        }

        if (kind is not (FailureKind.Unreachable or FailureKind.ConnectTimedOut))
            return new Failure(kind, "").Advice is { Length: > 0 } advice ? $" {char.ToUpperInvariant(advice[0])}{advice[1..]}." : "";
        if (!isProblem) return " Workers retry automatically. If the problem persists, run this check again.";

        WorkerLink[] all = links.Where(link => link.To == worker.Name).ToArray();
        if (all.Length > 1 && all.All(link => link.Seen.LastFailure is FailureKind.Unreachable or FailureKind.ConnectTimedOut))
        {
            return $" No other worker can reach it. Check that {worker.Host} is a valid address on their network, "
                + $"and that its firewall allows port {worker.Port}.";
        }

        bool isOneWay = failing.All(link => links.Any(back => back.From == link.To && back.To == link.From && back.Seen.LastError is null));
        return isOneWay
            ? $" The opposite direction works. Check that the firewall on {worker.Name}'s machine allows port {worker.Port}."
            : " Check the route and the firewalls between the two machines, and that the address resolves to the same machine on both.";
    }

    private static Text Cell(PeerStatus? seen) => seen switch
    {
        null => new(""),
        { IsFailing: true } => new("failing", new Style(Color.Red)),
        { Latency: { } latency, Throughput: null } => new($"{Numbers.Show(latency.TotalMilliseconds)} ms"),
        { Latency: { } latency, Throughput: var speed } => new($"{Numbers.Show(latency.TotalMilliseconds)} ms, {Numbers.Bytes(speed)}/s"),
        // Exchanges through shared memory have no latency to measure.
        _ => new("ok", new Style(Color.Green)),
    };
}
