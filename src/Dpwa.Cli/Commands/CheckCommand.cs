using System.CommandLine;
using System.Text.Json.Nodes;
using Dpwa.Cli.Check;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Spectre.Console;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa check</c>. It probes each worker, and prints the <see cref="Diagnosis"/> as text or JSON.</summary>
internal sealed class CheckCommand : DpwaCommand
{
    /// <summary>A larger table of links does not fit a terminal. Problems are also reported in words.</summary>
    private const int MaxWorkersInLinkTable = 8;

    private readonly Option<string?> _path = Config();
    private readonly Option<double> _timeout = AnswerTimeout();
    private readonly Option<bool> _running = Flag("--running", "Exit with 1 unless every worker is running.");
    private readonly Option<bool> _json = JsonOption();

    public CheckCommand()
        : base(
            "check",
            "Validate a configuration and diagnose problems with workers and connections.",
            "dpwa check",
            "dpwa check --config cluster.yaml --running --json")
    {
        AddOptions(_path, _timeout, _running, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string path = arguments.GetValue(_path) ?? RunningCluster.DefaultConfig();
        DpwaOptions options = RunningCluster.Load(path, mayBeEmpty: true);
        var timeout = TimeSpan.FromSeconds(arguments.GetValue(_timeout));
        (IReadOnlyList<WorkerReport> reports, ClusterView? view) = await CheckAsync(options, timeout, ct);
        IReadOnlyList<Finding> findings = Diagnosis.Examine(options, reports, view);
        bool hasPassed = HasPassed(reports, findings, mustRun: arguments.GetValue(_running));
        if (arguments.GetValue(_json)) PrintJson(path, hasPassed, reports, view, findings);
        else PrintText(path, options, reports, view, findings);
        return hasPassed ? ExitCode.Ok : ExitCode.Failed;
    }

    private static bool HasPassed(IReadOnlyList<WorkerReport> reports, IReadOnlyList<Finding> findings, bool mustRun)
    {
        if (reports.Any(report => report.IsProblem) || findings.Any(finding => finding.IsProblem)) return false;
        if (!mustRun) return true;
        return reports.Count > 0 && reports.All(report => report.State is CheckState.Running);
    }

    private static async Task<(IReadOnlyList<WorkerReport>, ClusterView?)> CheckAsync(
        DpwaOptions options, TimeSpan timeout, CancellationToken ct)
    {
        if (options is { Workers: [], Discovery: null })
        {
            if (options.ClusterKey is { } key) ClusterKey.Load(options, key);
            else if (options is { Tls: null, TrustedNetwork: false }) UserKey.Load();
            return ([], null);
        }

        var me = Operator.Of(options, timeout);
        var check = new ClusterCheck(new SystemHostLookup(timeout), new WorkerProbe(me).ProbeAsync, new PortCheck(options));
        if (options.Discovery?.Gossip is not null)
        {
            // Get the status first, because a worker that answers through a peer is as good as one that can be reached.
            using var gossip = ClusterWatch.Of(me, withSketches: false);
            ClusterView all = await gossip.AskAsync(ct);
            return (await check.RunAsync(all, ct), all.Running.Any() ? all : null);
        }

        // Get the status only of the workers that answer the probe, because the others would cause more timeouts.
        IReadOnlyList<WorkerReport> reports = await check.RunAsync(options.Workers, ct);
        WorkerAddress[] answering = [.. reports.Where(report => report.HasAnswered).Select(report => report.Endpoint)];
        if (answering.Length == 0) return (reports, null);
        using var watch = ClusterWatch.Of(me, answering, withSketches: false);
        ClusterView view = await watch.AskAsync(ct);
        var asked = view.Workers.ToDictionary(worker => worker.Endpoint.Name, StringComparer.Ordinal);
        IEnumerable<WorkerView> allWorkers = options.Workers
            .Select(worker => asked.GetValueOrDefault(worker.Name) ?? new WorkerView(worker, WatchState.Waiting, view.At));
        return (reports, view with { Workers = [.. allWorkers] });
    }

    private static void PrintJson(
        string path,
        bool hasPassed,
        IReadOnlyList<WorkerReport> reports,
        ClusterView? view,
        IReadOnlyList<Finding> findings) => Json.Print(new JsonObject
        {
            ["config"] = path,
            ["ok"] = hasPassed,
            ["workers"] = Json.Array(reports.Select(ToJson)),
            ["links"] = Json.Array((view is null ? [] : Links.Of(view)).Select(ToJson)),
            ["findings"] = Json.Of(findings, JsonTypes.Default.Findings),
        });

    private static JsonObject ToJson(WorkerReport report) => new()
    {
        ["name"] = report.Endpoint.Name,
        ["host"] = report.Endpoint.Host,
        ["port"] = report.Endpoint.Port,
        ["state"] = Json.Word(report.State),
        ["model"] = Model(report),
        ["isLocal"] = report.IsLocal,
        ["addresses"] = Json.Array(report.Addresses.Select(address => address.ToString())),
        ["advice"] = Json.Array(report.Advice),
    };

    private static JsonObject ToJson(WorkerLink link) => new()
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
        string path, DpwaOptions options, IReadOnlyList<WorkerReport> reports, ClusterView? view, IReadOnlyList<Finding> findings)
    {
        IAnsiConsole console = Screen.Create();
        if (reports.Count == 0)
        {
            string note = options.Discovery is { } discovery
                ? $"No running worker was found (discovery: {discovery})"
                : "It has only settings, so the workers come from --workers, a token or a scheduler";
            console.MarkupLineInterpolated($"[green]{path} is valid[/]. {note}.");
            return;
        }

        string method = DescribeMethod(options, view);
        console.MarkupLineInterpolated($"[green]{path} is valid[/]: {Screen.Plural(reports.Count, "worker")}, method {method}.");
        console.Write(TableOf(reports));

        if (view?.Running.Count() <= MaxWorkersInLinkTable && Links.Of(view) is { Count: > 0 } links)
            console.Write(Links.Table(links, [.. view.Running.Select(worker => worker.Endpoint.Name)]));
        if (reports.All(report => report.State is CheckState.NotRunning or CheckState.NoPort))
            console.WriteLine($"No worker is running. Start them with 'dpwa run{LaunchPlan.ConfigOption(path)} PROGRAM'.");
        foreach (WorkerReport report in reports)
        {
            foreach (string advice in report.Advice) Print(report, report.IsProblem, advice);
            foreach (Finding finding in findings.Where(finding => finding.Worker == report.Endpoint.Name))
                Print(report, finding.IsProblem, finding.Text);
        }

        void Print(WorkerReport report, bool isProblem, string text)
        {
            string source = options.Discovery?.Gossip is null ? $"{report.Endpoint.Source ?? path}: " : "";
            string colour = isProblem ? "red" : "yellow";
            console.MarkupLineInterpolated($"[{colour}]{source}{report.Endpoint.Name}:[/] {text}");
        }
    }

    private static string DescribeMethod(DpwaOptions options, ClusterView? view)
    {
        string? running = view?.Running.Select(worker => worker.Status!.Decisions.Method).FirstOrDefault(name => name.Length > 0);
        string text = options.Method;
        if (running is not null && running != options.Method) text += $" (now {running})";
        if (options.Method == GossipMethods.Pull) text += $", interpolation {options.Interpolation}";
        if (options.MaxUpload is { } limit) text += $", upload limited to {limit} Mbit/s per worker";
        return text;
    }

    private static Table TableOf(IReadOnlyList<WorkerReport> reports)
    {
        Table table = new Table().Border(Screen.Border).AddColumns("worker", "address", "resolves to", "machine", "state", "model");
        foreach (WorkerReport report in reports)
        {
            table.AddRow(
                new Text(report.Endpoint.Name),
                new Text(report.Endpoint.Address),
                new Text(string.Join(", ", report.Addresses)),
                new Text(MachineOf(report)),
                new Markup(Describe(report.State)),
                new Text(report.HasAnswered ? Model(report) ?? "none yet" : ""));
        }

        return table;
    }

    private static string MachineOf(WorkerReport report)
    {
        if (report.Addresses.Count == 0) return "";
        return report.IsLocal ? "local" : "remote";
    }

    // Workers can average only if these are equal. A worker may not know its model before its first step.
    private static string? Model(WorkerReport report) =>
        report.Fingerprint == 0 ? null : report.Fingerprint?.ToString("x16");

    private static string Describe(CheckState state) => state switch
    {
        CheckState.Running => "[green]running[/]",
        CheckState.OtherModel => "[red]different model[/]",
        CheckState.AuthFailed => "[red]auth failed[/]",
        CheckState.Mismatch => "[red]wrong process[/]",
        CheckState.NotRunning => "not running",
        CheckState.NoPort => "no fixed port",
        CheckState.Unresolved => "[red]unknown host[/]",
        CheckState.TimedOut => "[red]not responding[/]",
        CheckState.Unreachable => "[red]unreachable[/]",
        _ => "[red]cannot listen[/]",
    };
}
