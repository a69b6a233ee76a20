using System.CommandLine;
using Dpwa.Cli.Check;
using Dpwa.Cli.Output;
using Dpwa.Cli.Remote;
using Dpwa.Cli.Run;
using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Spectre.Console;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

/// <summary>The command <c>dpwa status</c>. It asks each worker once, and fails unless all are running or have exited.</summary>
internal sealed class StatusCommand : DpwaCommand
{
    private const int BarLength = 40;
    private const double DefaultTimeoutSeconds = 2;

    private const string Legend = """

        updates             a worker's own optimizer steps
        clock               its estimate of the mean updates per worker
        score               how well its peers reach it, from 10 (failing) to 1000
        consensus distance  how far the workers' models are from their average
        """;

    private readonly WatchTarget _target = new();
    private readonly Option<double?> _timeout = Value<double?>(
        "--timeout", "SECONDS",
        $"Time to wait for each worker's response. [default: {DefaultTimeoutSeconds}, or {RemoteRun.DefaultTimeoutSeconds} with a token]")
        .AtLeast(0.001).AtMostADay();
    private readonly Option<bool> _json = JsonOption();

    public StatusCommand()
        : base(
            "status",
            "Show the current state of each worker.",
            "dpwa status",
            "dpwa status token.txt --run lora-r16",
            "dpwa status --config cluster.yaml --json")
    {
        _target.AddTo(this);
        AddOptions(_timeout, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        using WatchedRun run = await _target.OpenAsync(arguments, arguments.GetValue(_timeout), DefaultTimeoutSeconds, ct);
        ClusterView view = await run.Watch.AskAsync(ct);
        if (view.Absence is not null && run.Watch.Remote is { } remote && await remote.DescribeEndAsync(ct) is { } end)
            view = view with { Absence = end };
        if (arguments.GetValue(_json)) Json.Print(ViewJson.Of(view, run.Config));
        else Print(view, IsStarting(view, run.Config));
        double? firstCopy = run.Watch.Remote?.Answers.Max(answer => answer.FirstCopy);
        if (firstCopy is { } share && view.Running.Any() && !arguments.GetValue(_json))
            Console.Out.WriteLine($"The relay has no copy of the model yet. Its first one is at {Math.Floor(100 * share)} %.");

        WorkerView[] expected = [.. view.Workers.Where(worker => !worker.IsVacant)];
        bool isWell = expected is not [] && expected.All(worker => worker.State is WatchState.Running or WatchState.Left);
        return isWell ? ExitCode.Ok : ExitCode.Failed;
    }

    /// <summary>Prints a table of the workers, their problems and decisions, the progress, and a summary of the cluster.</summary>
    internal static void Print(ClusterView view, bool isStarting = false)
    {
        IAnsiConsole console = Screen.Create();
        if (view.Absence is { } absence)
        {
            console.WriteLine(absence);
            return;
        }

        console.Write(WorkerTable.Build(view, view.Rows, console.Profile.Width));
        foreach ((string name, bool isBad, string text) in Remarks(view))
            console.MarkupLineInterpolated($"[{(isBad ? "red" : "yellow")}]{name}:[/] {text}");
        foreach (Finding duplicate in Diagnosis.DuplicateNames(view))
            console.MarkupLineInterpolated($"[red]{duplicate.Worker}:[/] {duplicate.Text}");
        if (ClusterDecision.Of(view) is { Count: > 0 } decisions)
            console.Write(new Rows(Text.Empty, DecisionLines.Full(decisions), Text.Empty));
        if (view.Progress is { } progress)
            console.Write(new Rows(progress.Line(console.Profile.Width, BarLength)));
        if (view.EvaluationText is { } evaluation) console.WriteLine(evaluation);
        console.WriteLine(
            isStarting ? "The workers are starting or exiting: 'dpwa run' is active, but no worker is listening." : Summary(view));
        if (view.Running.Any()) console.MarkupLineInterpolated($"[dim]{Legend}[/]");
    }

    /// <summary>Returns true if <c>dpwa run</c> is active for this run, and none of its workers is listening.</summary>
    private static bool IsStarting(ClusterView view, string? config)
    {
        if (view.Running.Any()) return false;
        if (config is null) return view.Workers.All(IsNotListening);
        WorkerView[] own = [.. view.Workers.Where(worker => RunningCluster.IsHere(worker.Endpoint))];
        IReadOnlyList<WorkerView> expected = own.Length > 0 ? own : view.Workers;
        if (!expected.All(IsNotListening)) return false;
        return LogDirectory.ActiveRun(LogDirectory.DefaultPath) is { IsElsewhere: false, IsStopping: false }
            && LogDirectory.ConfigToShow(LogDirectory.DefaultPath) == config;
    }

    private static bool IsNotListening(WorkerView worker) => worker is { State: WatchState.Waiting, IsAbsent: true };

    /// <summary>Returns a line such as <c>4 of 4 workers running, consensus distance 0.12, clock spread 1.5 updates.</c></summary>
    private static string Summary(ClusterView view)
    {
        string text = view.Headline;
        if (view.Workers.All(IsNotListening)) text += ": the run has ended or has not started yet";
        if (view.ConsensusDistance is { } distance)
        {
            text += $", consensus distance {Numbers.Show(distance)}";
            if (view.Running.Any(worker => worker.Status!.Decisions.Method == GossipMethods.Sparse)) text += " (published weights)";
        }

        if (view.ClockSpread is { } spread) text += $", clock spread {Numbers.Show(spread)} updates";
        return $"{text}.";
    }

    private static IEnumerable<(string Worker, bool IsBad, string Text)> Remarks(ClusterView view)
    {
        foreach (WorkerView worker in view.Workers)
        {
            string name = worker.Endpoint.Name;
            if (WhyNoResponse(worker, view) is { } reason) yield return (name, !worker.IsAbsent, $"{reason}.");
            if (DescribeFailedExchange(worker) is { } failure) yield return (name, false, failure);
        }
    }

    /// <summary>Returns why a worker has not responded; null if it has, or if its absence needs no explanation.</summary>
    private static string? WhyNoResponse(WorkerView worker, ClusterView view)
    {
        if (worker is not { State: not WatchState.Left, Failure: { } failure }) return null;
        if (worker.IsVacant || (worker.IsAbsent && !view.Running.Any())) return null;

        // The remark is printed after the worker's name, so it should not repeat that.
        string prefix = $"{worker.Endpoint.Name} at ";
        return failure.Text.StartsWith(prefix, StringComparison.Ordinal) ? failure.Text[prefix.Length..] : failure.Text;
    }

    private static string? DescribeFailedExchange(WorkerView worker)
    {
        // Up to one failure in 20 exchanges is normal, for example because a peer was restarted.
        int failures = worker.News.Count(exchange => exchange.Outcome.IsFailure());
        if (failures * 20 <= worker.News.Count) return null;
        if (worker is not { Status: { } status, LastFailure: { Reason: { } reason } last }) return null;
        return $"an exchange failed {Words.Duration(status.Now - last.At)} ago: {reason}.";
    }
}
