using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Spectre.Console;

namespace Dpwa.Cli.Check;

/// <summary>A link from one running worker to another, as the first one sees it.</summary>
internal sealed record NodeLink(string From, string To, PeerStatus Seen);

/// <summary>
/// Finds problems between workers that are both running, such as a slow network or a firewall that blocks one
/// direction.
/// </summary>
internal static class Links
{
    // A link is slow if its speed is below this fraction of the median.
    private const double SlowShare = 0.1;

    // After this many failures in a row, the next attempts will probably fail too. One or two may be due to a peer that
    // was restarting.
    private const int Persistent = 3;

    /// <summary>Returns the links between running workers that have been used at least once.</summary>
    public static IReadOnlyList<NodeLink> Of(ClusterView view)
    {
        var running = view.Running.Select(node => node.Node.Name).ToHashSet(StringComparer.Ordinal);
        return
        [
            .. from node in view.Running
               from peer in node.Status!.Peers
               where peer.Name != node.Node.Name && running.Contains(peer.Name) && (peer.Exchanges > 0 || peer.Failures > 0)
               select new NodeLink(node.Node.Name, peer.Name, peer),
        ];
    }

    /// <summary>Builds a table: rows start exchanges, columns are their peers.</summary>
    public static Table Table(IReadOnlyList<NodeLink> links, IReadOnlyList<string> nodes)
    {
        Table table = new Table().Border(Screen.Border).AddColumn("links from \\ to");
        foreach (string node in nodes) table.AddColumn(new TableColumn(new Text(node)));
        foreach (string from in nodes)
        {
            IEnumerable<PeerStatus?> seen = nodes.Select(to => links.FirstOrDefault(link => link.From == from && link.To == to)?.Seen);
            table.AddRow([new Text(from), .. seen.Select(Cell)]);
        }

        return table;
    }

    /// <summary>
    /// Finds running workers with which others fail to exchange. Failures of the same kind are combined into one
    /// finding.
    /// </summary>
    public static IEnumerable<Finding> Failures(ClusterView view, IReadOnlyList<NodeLink> links)
    {
        foreach (IGrouping<(string To, FailureKind Kind, bool IsProblem), NodeLink> alike in links.Where(link => link.Seen.IsFailing)
            .GroupBy(link => (link.To, Kind: link.Seen.LastFailure, IsProblem: link.Seen.FailuresInARow >= Persistent)))
        {
            (string to, FailureKind kind, bool isProblem) = alike.Key;
            string who = Screen.Names([.. alike.Select(link => link.From)]);
            long tries = alike.Min(link => link.Seen.FailuresInARow);
            string advice = Advice(view.Workers.First(node => node.Node.Name == to).Node, kind, isProblem, [.. alike], links);
            yield return new(to, FindingKind.Link, isProblem,
                $"It is running, but {who} failed to exchange with it{(tries > 1 ? $" {tries:N0} times in a row" : "")}: "
                + $"{alike.First().Seen.LastError!.TrimEnd('.')}.{advice}");
        }
    }

    /// <summary>Finds links that are much slower than the others.</summary>
    public static IEnumerable<Finding> Slow(ClusterView view, IReadOnlyList<NodeLink> links)
    {
        double[] speeds = [.. links.Select(link => link.Seen.Throughput).OfType<double>().Order()];
        if (speeds.Length < 3) yield break;
        double median = speeds[speeds.Length / 2];
        foreach (NodeLink link in links.Where(link => link.Seen.Throughput < SlowShare * median))
        {
            double speed = link.Seen.Throughput!.Value;
            long bytes = view.Workers.First(node => node.Node.Name == link.To).Status!.SnapshotBytes;
            yield return new(link.From, FindingKind.SlowLink, IsProblem: false,
                $"It receives parameters from {link.To} at {Numbers.Bytes(speed)}/s, "
                + $"while half of the links reach {Numbers.Bytes(median)}/s or more. "
                + $"A model of {Numbers.Bytes(bytes)} takes {bytes / speed:0.##} s. "
                + "Check the network between the two.");
        }
    }

    private static string Advice(WorkerAddress node, FailureKind kind, bool isProblem, NodeLink[] failing, IReadOnlyList<NodeLink> links)
    {
        if (kind is FailureKind.TimedOut)
        {
            return " It answers this machine. Does it hang at times, or is its machine or the network overloaded? "
                + "If it is only slow, raise 'timeout_ms'.";
        }

        if (kind is not (FailureKind.Unreachable or FailureKind.ConnectTimedOut))
            return new Failure(kind, "").Advice is { Length: > 0 } advice ? $" {char.ToUpperInvariant(advice[0])}{advice[1..]}." : "";
        if (!isProblem) return " Workers retry automatically. If the problem persists, run this check again.";

        NodeLink[] all = links.Where(link => link.To == node.Name).ToArray();
        if (all.Length > 1 && all.All(link => link.Seen.LastFailure is FailureKind.Unreachable or FailureKind.ConnectTimedOut))
        {
            return $" No other worker can reach it. Is {node.Host} its address in their network too, "
                + $"and does its firewall allow port {node.Port}?";
        }

        bool isOneWay = failing.All(link => links.Any(back => back.From == link.To && back.To == link.From && back.Seen.LastError is null));
        return isOneWay
            ? $" The opposite direction works. Does the firewall of {node.Name}'s machine allow port {node.Port}?"
            : " Check what is between the two: the route, firewalls, and whether the address means another machine there.";
    }

    private static Text Cell(PeerStatus? seen) => seen switch
    {
        null => new(""),
        { IsFailing: true } => new("fails", new Style(Color.Red)),
        { Latency: { } latency, Throughput: null } => new($"{Numbers.Show(latency.TotalMilliseconds)} ms"),
        { Latency: { } latency, Throughput: var speed } => new($"{Numbers.Show(latency.TotalMilliseconds)} ms, {Numbers.Bytes(speed)}/s"),
        // Exchanges through shared memory have no latency to measure.
        _ => new("works", new Style(Color.Green)),
    };
}
