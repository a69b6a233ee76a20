using System.CommandLine;
using Dpwa.Cli.Check;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Cli.Watch;
using Dpwa.Hosting;
using Spectre.Console;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class StatusCommand : DpwaCommand
{
    private const int BarLength = 40;

    private readonly Option<string> _path = RunningConfig();
    private readonly Option<double> _timeout = AnswerTimeout();
    private readonly Option<bool> _json = JsonOption();

    public StatusCommand()
        : base(
            "status",
            "Show the current state of each worker.",
            "dpwa status",
            "dpwa status --config cluster.yaml --json")
    {
        AddOptions(_path, _timeout, _json);
    }

    protected override async Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        string path = arguments.GetRequiredValue(_path);
        DpwaOptions options = await RunningCluster.LoadAsync(path, ct);
        using ClusterWatch watch = Operator.Of(options, TimeSpan.FromSeconds(arguments.GetValue(_timeout))).Watch();
        ClusterView view = await watch.AskAsync(ct);
        if (arguments.GetValue(_json)) Json.Print(ViewJson.Of(view, path));
        else Print(view, IsStarting(view, path));
        return view.Workers.All(worker => worker.State is WatchState.Running or WatchState.Left) ? ExitCode.Ok : ExitCode.Failed;
    }

    /// <summary>Prints a table of the workers, their problems and decisions, the progress, and a summary of the cluster.</summary>
    internal static void Print(ClusterView view, bool isStarting = false)
    {
        IAnsiConsole console = Screen.Create();
        console.Write(WorkerTable.Build(view, [.. Enumerable.Range(0, view.Workers.Count)], console.Profile.Width));
        foreach ((string name, bool isBad, string text) in Remarks(view))
            console.MarkupLineInterpolated($"[{(isBad ? "red" : "yellow")}]{name}:[/] {text}");
        foreach (Finding duplicate in Diagnosis.DuplicateNames(view))
            console.MarkupLineInterpolated($"[red]{duplicate.Worker}:[/] {duplicate.Text}");
        if (ClusterDecision.Of(view) is { Count: > 0 } decisions)
            console.Write(new Rows(Text.Empty, DecisionLines.Full(decisions), Text.Empty));
        if (view.Progress is { } progress)
            console.Write(new Rows(progress.Line(Math.Min(BarLength, console.Profile.Width - RunProgress.TextWidth))));
        console.WriteLine(
            isStarting ? "The workers are starting or exiting: 'dpwa run' is active, but no worker is listening." : Summary(view));
    }

    /// <summary>Returns true if <c>dpwa run</c> is active here with this configuration, and none of its workers is listening.</summary>
    private static bool IsStarting(ClusterView view, string config)
    {
        WorkerView[] own = [.. view.Workers.Where(worker => RunningCluster.IsHere(worker.Endpoint))];
        return !view.Running.Any()
            && (own.Length > 0 ? own : view.Workers).All(worker => worker is { State: WatchState.Waiting, IsAbsent: true })
            && RunDirectory.ActiveRun(RunDirectory.DefaultPath) is { IsElsewhere: false, IsStopping: false }
            && RunDirectory.ConfigToShow(RunDirectory.DefaultPath) == config;
    }

    /// <summary>Returns a line such as <c>4 of 4 workers running, consensus distance 0.12, clock spread 1.5 steps.</c></summary>
    private static string Summary(ClusterView view)
    {
        bool isUnknown = view.Workers.All(worker => worker is { State: WatchState.Waiting, IsAbsent: true });
        string why = isUnknown ? ": the run has ended or has not started yet" : "";
        string of = view.Running.Any(worker => worker.Status!.Decisions.Method == GossipMethods.Sparse) ? " (published weights)" : "";
        string distance = view.ConsensusDistance is { } apart ? $", consensus distance {Numbers.Show(apart)}{of}" : "";
        string spread = view.ClockSpread is { } steps ? $", clock spread {Numbers.Show(steps)} steps" : "";
        return $"{view.Headline}{why}{distance}{spread}.";
    }

    private static IEnumerable<(string Worker, bool IsBad, string Text)> Remarks(ClusterView view)
    {
        foreach (WorkerView worker in view.Workers)
        {
            string name = worker.Endpoint.Name;
            if (worker is { State: not WatchState.Left, Failure: { } failure } && (view.Running.Any() || !worker.IsAbsent))
            {
                // The name is already in front of the text.
                int start = failure.Text.StartsWith($"{name} at ", StringComparison.Ordinal) ? $"{name} at ".Length : 0;
                yield return (name, !worker.IsAbsent, $"{failure.Text[start..]}.");
            }

            // A few failures are normal, for example because a peer was restarted.
            bool isNormal = worker.News.Count(exchange => exchange.Outcome.IsFailure()) * 20 <= worker.News.Count;
            if (isNormal || worker is not { Status: { } status, LastFailure: { Reason: { } reason } last }) continue;
            string ago = Numbers.Duration(status.Now - last.At);
            yield return (name, false, $"an exchange failed {ago} ago, at step {Numbers.Count(last.Step)}: {reason}.");
        }
    }
}
