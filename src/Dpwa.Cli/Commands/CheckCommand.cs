using System.CommandLine;
using System.Globalization;
using System.Text.Json.Nodes;
using Dpwa.Cli.Check;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;
using Dpwa.Runtime;
using Spectre.Console;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class CheckCommand : DpwaCommand
{
    private readonly Option<string> _path = RunningConfig();
    private readonly Option<double> _timeout = AnswerTimeout();
    private readonly Option<bool> _running = Flag("--running", "Fail unless every worker is running.");
    private readonly Option<bool> _json = JsonOption();

    public CheckCommand()
        : base(
            "check",
            "Checks a configuration, its workers and the links between them, and says how to fix problems.",
            "dpwa check",
            "dpwa check --config cluster.yaml --running --json")
    {
        AddOptions(_path, _timeout, _running, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string path = arguments.GetRequiredValue(_path);
        DpwaOptions options = await RunningCluster.LoadAsync(path, ct, mayBeEmpty: true);
        var timeout = TimeSpan.FromSeconds(arguments.GetValue(_timeout));
        var me = Operator.Of(options, timeout);
        var probe = new NodeProbe(me, options, timeout);
        var check = new ClusterCheck(new SystemHostLookup(timeout), probe.ProbeAsync, new(me.Host, options));
        (IReadOnlyList<NodeReport> reports, ClusterView? view) = options.Discovery?.Gossip is null
            ? await CheckListedAsync(check, me, options, ct)
            : await CheckJoinedAsync(check, options, timeout, ct);
        IReadOnlyList<Finding> findings = Diagnosis.Examine(options, reports, view);
        bool mustRun = arguments.GetValue(_running);
        bool isRight = !reports.Any(report => report.IsProblem) && !findings.Any(finding => finding.IsProblem)
            && (!mustRun || (reports.Count > 0 && reports.All(report => report.State is NodeState.Running)));
        if (arguments.GetValue(_json)) PrintJson(path, options, isRight, reports, view, findings);
        else PrintText(path, options, reports, view, findings);
        return isRight ? ExitCode.Ok : ExitCode.Failed;
    }

    /// <summary>Probes the workers, and gets the status of those that answer; the others would only cause more timeouts.</summary>
    private static async Task<(IReadOnlyList<NodeReport>, ClusterView?)> CheckListedAsync(
        ClusterCheck check, Operator me, DpwaOptions options, CancellationToken ct)
    {
        IReadOnlyList<NodeReport> reports = await check.RunAsync(options.Workers, ct);
        WorkerAddress[] there = [.. reports.Where(report => report.Greeting is not null).Select(report => report.Node)];
        if (there.Length == 0) return (reports, null);
        using var watch = new ClusterWatch(there, node => me.Query(node, options), me.Timeout, TimeProvider.System)
        {
            WithSketches = false,
        };
        ClusterView view = await AskTwiceAsync(watch, ct);
        var asked = view.Workers.ToDictionary(node => node.Node.Name, StringComparer.Ordinal);
        return (reports, view with
        {
            Workers = [.. options.Workers.Select(node => asked.GetValueOrDefault(node.Name) ?? new(node, WatchState.Waiting, view.At))],
        });
    }

    /// <summary>Gets the status first, because a worker that answers through a peer is as good as one that can be reached.</summary>
    private static async Task<(IReadOnlyList<NodeReport>, ClusterView?)> CheckJoinedAsync(
        ClusterCheck check, DpwaOptions options, TimeSpan timeout, CancellationToken ct)
    {
        using var watch = ClusterWatch.Open(options, timeout, withSketches: false);
        ClusterView view = await AskTwiceAsync(watch, ct);
        return (await check.RunAsync(view, ct), view.Running.Any() ? view : null);
    }

    /// <summary>
    /// The first answer contains the last exchanges. The second one uses an open connection, so its comparison of the clocks is more exact.
    /// </summary>
    private static async Task<ClusterView> AskTwiceAsync(ClusterWatch watch, CancellationToken ct)
    {
        ClusterView first = await watch.AskAsync(ct), second = await watch.AskAsync(ct);
        IEnumerable<NodeView> nodes = first.Workers.Zip(second.Workers, (before, now) => now with { News = [.. before.News, .. now.News] });
        return second with { Workers = [.. nodes] };
    }

    private static void PrintJson(
        string path,
        DpwaOptions options,
        bool isRight,
        IReadOnlyList<NodeReport> reports,
        ClusterView? view,
        IReadOnlyList<Finding> findings) => Json.Print(new JsonObject
        {
            ["config"] = path,
            ["ok"] = isRight,
            ["topology"] = Json.Word(options.Topology),
            ["workers"] = Json.Array(reports.Select((report, place) => ToJson(report, view?.Workers[place]))),
            ["links"] = Json.Array((view is null ? [] : Links.Of(view)).Select(ToJson)),
            ["findings"] = Json.Of(findings, JsonTypes.Default.Findings),
        });

    private static JsonObject ToJson(NodeReport report, NodeView? seen) => new()
    {
        ["name"] = report.Node.Name,
        ["host"] = report.Node.Host,
        ["port"] = report.Node.Port,
        ["state"] = Json.Word(report.State),
        ["clock"] = report.Greeting?.Clock,
        ["step"] = report.Greeting?.Round,
        ["model"] = report.Greeting is { } greeting ? Model(greeting) : null,
        ["version"] = seen?.Status?.Version,
        ["clockOffsetSeconds"] = seen?.ClockOffset?.TotalSeconds,
        ["roundTripSeconds"] = seen?.RoundTrip?.TotalSeconds,
        ["isLocal"] = report.IsLocal,
        ["addresses"] = Json.Array(report.Addresses.Select(address => address.ToString())),
        ["advice"] = Json.Array(report.Advice),
    };

    private static JsonObject ToJson(NodeLink link) => new()
    {
        ["from"] = link.From,
        ["to"] = link.To,
        ["state"] = Json.Word(link.Seen.State),
        ["exchanges"] = link.Seen.Exchanges,
        ["failures"] = link.Seen.Failures,
        ["failuresInARow"] = link.Seen.FailuresInARow,
        ["latencySeconds"] = link.Seen.Latency?.TotalSeconds,
        ["bytesPerSecond"] = link.Seen.Throughput,
        ["failureKind"] = link.Seen.LastFailure is FailureKind.None ? null : Json.Word(link.Seen.LastFailure),
        ["lastError"] = link.Seen.LastError,
    };

    private static void PrintText(
        string path, DpwaOptions options, IReadOnlyList<NodeReport> reports, ClusterView? view, IReadOnlyList<Finding> findings)
    {
        IAnsiConsole console = Screen.Create();
        if (reports.Count == 0)
        {
            console.MarkupLineInterpolated($"[green]{path} is valid[/]. Workers find each other by {options.Discovery!}. None is running.");
            return;
        }

        string method = $"{options.Method}{(options.Exchange is ExchangeKind.Swap ? "" : $", interpolation {options.Interpolation}")}";
        console.MarkupLineInterpolated($"[green]{path} is valid[/]: {Screen.Plural(reports.Count, "worker")}, method {method}.");
        Table table = new Table().Border(Screen.Border).AddColumns("worker", "address", "resolves to", "machine", "state")
            .AddColumn(new TableColumn("clock").RightAligned()).AddColumn(new TableColumn("steps").RightAligned()).AddColumn("model");
        foreach (NodeReport report in reports)
        {
            table.AddRow(
                new Text(report.Node.Name),
                new Text(report.Node.Address),
                new Text(string.Join(", ", report.Addresses)),
                new Text(report.Addresses.Count == 0 ? "" : report.IsLocal ? "this one" : "another"),
                new Markup(Describe(report.State)),
                new Text(report.Greeting?.Clock.ToString("0.##", CultureInfo.InvariantCulture) ?? ""),
                new Text(report.Greeting?.Round.ToString(CultureInfo.InvariantCulture) ?? ""),
                new Text(report.Greeting is { } greeting ? Model(greeting) ?? "none yet" : ""));
        }

        console.Write(table);
        // A larger table does not fit a terminal. Problems are also reported in words.
        if (view?.Running.Count() <= 8 && Links.Of(view) is { Count: > 0 } links)
            console.Write(Links.Table(links, [.. view.Running.Select(node => node.Node.Name)]));
        if (reports.All(report => report.State is NodeState.NotRunning or NodeState.NoPort))
            console.WriteLine($"No worker is running. Start them with 'dpwa run{RunPlan.ConfigOption(path)} -- COMMAND'.");
        foreach (NodeReport report in reports)
        {
            foreach (string advice in report.Advice) Print(report, report.IsProblem, advice);
            foreach (Finding finding in findings.Where(finding => finding.Node == report.Node.Name))
                Print(report, finding.IsProblem, finding.Text);
        }

        void Print(NodeReport report, bool isProblem, string text)
        {
            string place = $"{(options.Discovery?.Gossip is null ? $"{report.Node.Source ?? path}: " : "")}{report.Node.Name}:";
            console.MarkupLineInterpolated($"[{(isProblem ? "red" : "yellow")}]{place}[/] {text}");
        }
    }

    // Workers can average only if these are equal. A worker may not know its model before its first step.
    private static string? Model(WorkerGreeting greeting) =>
        greeting.Fingerprint == 0 ? null : greeting.Fingerprint.ToString("x16", CultureInfo.InvariantCulture);

    private static string Describe(NodeState state) => state switch
    {
        NodeState.Running => "[green]running[/]",
        NodeState.OtherModel => "[red]different model[/]",
        NodeState.Stranger => "[red]not this worker[/]",
        NodeState.NotRunning => "not running",
        NodeState.NoPort => "port chosen at start",
        NodeState.Unresolved => "[red]unknown host[/]",
        NodeState.TimedOut => "[red]no answer[/]",
        NodeState.Unreachable => "[red]unreachable[/]",
        _ => "[red]cannot listen[/]",
    };
}
