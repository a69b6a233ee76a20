using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Watch;
using Spectre.Console;

namespace Dpwa.Cli.Run;

/// <summary>
/// Prints the events of a run as text. Each line starts with the name of its source, and a table of results follows at
/// the end. On a terminal, progress bars stay in place below the lines.
/// </summary>
internal sealed class RunText
{
    private const string Us = "dpwa";
    private const int Utf8 = 65001, BarLength = 30;

    /// <summary>How often the state of a bar becomes a line, where it cannot be drawn in place.</summary>
    private static readonly TimeSpan BarInterval = TimeSpan.FromMinutes(1);

    private readonly Ansi _out = Ansi.OnOutput;
    private readonly Ansi _error = Ansi.OnError;
    private readonly Dictionary<string, int> _places = new(StringComparer.Ordinal);
    private readonly char _bar = !Console.IsOutputRedirected && Console.OutputEncoding.CodePage == Utf8 ? '│' : '|';
    private readonly SortedDictionary<(int Place, bool IsError), string[]> _bars = [];
    private readonly Dictionary<string, DateTimeOffset> _barShownAt = new(StringComparer.Ordinal);
    private readonly Footer? _footer = Footer.OnTerminal();
    private RunProgress? _progress;
    private bool _isFinished;
    private int _width = Us.Length;

    public void Show(LaunchEvent what)
    {
        switch (what)
        {
            case WorkerBars bars when _footer is null:
                ShowSometimes(bars);
                break;
            case WorkerBars bars:
                _bars[(_places.GetValueOrDefault(bars.Worker), bars.IsError)] = [.. bars.Bars.Select(bar => Line(bars.Worker, bar))];
                break;
            case RunProgressed progressed:
                _progress = progressed.Progress;
                break;
            default:
                _footer?.Erase();
                Print(what);
                break;
        }

        _isFinished |= what is GroupFinished or RunDetached;
        if (!_isFinished) _footer?.Draw([.. _bars.Values.SelectMany(lines => lines), .. ProgressLines()]);
    }

    private void Print(LaunchEvent what)
    {
        switch (what)
        {
            case RunPlanned { Plan: var plan }:
                foreach (WorkerSpec worker in plan.Workers) _places[worker.Name] = _places.Count;
                _width = Math.Max(Us.Length, plan.Workers.Max(worker => worker.Name.Length));
                foreach (string note in plan.Notes) Say(note);
                break;
            case RunDetached { Directory: var directory }:
                int supervisor = directory.Record.Supervisor.Id;
                Say($"{Screen.Plural(_places.Count, "worker")} will run in the background, supervised by process {supervisor}.");
                Say($"To follow: {(OperatingSystem.IsWindows() ? "Get-Content -Wait" : "tail -f")} {directory.SupervisorLog}");
                Say($"To stop:   dpwa stop{RunDirectory.StopOption(directory.Location)}");
                break;
            case RunInvites { Line: var line }:
                line.Print();
                Console.Out.WriteLine();
                break;
            case WorkerOutput output:
                Write(output);
                break;
            case GroupFinished finished:
                Summarize(finished.Results);
                break;
            default:
                bool isWrong = what is OutputMissing or LogIncomplete or GroupKilling
                    or WorkerExited { Outcome: WorkerOutcome.Failed or WorkerOutcome.Killed };
                Say(Describe(what), isWrong);
                break;
        }
    }

    private static string Describe(LaunchEvent what) => what switch
    {
        RunWaits waits => waits.Text,
        OutputMissing missing => $"{Screen.Plural(missing.Lines, "line")} of output missing here: {missing.Why}",
        LogIncomplete { Lines: { } lines } log => $"{Screen.Plural(lines, "line")} of {log.Worker} missing from {log.LogFile}: {log.Why}",
        LogIncomplete log => $"{log.Worker} trains on, but lines are missing from {log.LogFile}: {log.Why}",
        WorkerStarted { Restarts: 0, Cpus: { } cpus } started => $"{started.Worker} started: process {started.ProcessId}, CPU {cpus}",
        WorkerStarted { Restarts: 0 } started => $"{started.Worker} started: process {started.ProcessId}",
        WorkerStarted started => $"{started.Worker} started again (restart {started.Restarts}): process {started.ProcessId}",
        WorkerExited { Outcome: WorkerOutcome.Killed } exited => $"{exited.Worker} was ended by force",
        WorkerExited exited => $"{exited.Worker} {Describe(exited.Outcome, exited.ExitCode)}",
        WorkerLeftProcesses { Processes: 1 } left => $"{left.Worker} left 1 process behind: ending them too",
        WorkerLeftProcesses left => $"{left.Worker} left {left.Processes} processes behind: ending them too",
        WorkerRestarting again => $"{again.Worker} will be started again in {Numbers.Duration(again.Delay)} (restart {again.Restarts})",
        GroupStopping { Running: 0 } => "stopping",
        GroupStopping stopping => $"stopping {Screen.Plural(stopping.Running, "worker")}: waiting up to "
            + $"{stopping.Grace.TotalSeconds:0.#} s for a clean exit (--grace). Press Ctrl-C to kill now.",
        GroupStillStopping waiting =>
            $"still waiting for {string.Join(", ", waiting.Workers)} to save and exit: {waiting.Left.TotalSeconds:0} s left",
        GroupKilling killing => $"ending by force: {string.Join(", ", killing.Workers)}",
        _ => $"{what}",
    };

    private static string Describe(WorkerOutcome outcome, int exitCode) => outcome switch
    {
        WorkerOutcome.Succeeded => "finished",
        WorkerOutcome.Stopped => "stopped",
        WorkerOutcome.Killed => "ended by force",
        _ => $"failed: {ExitCodes.Describe(exitCode)}",
    };

    private void Summarize(IReadOnlyList<WorkerResult> results)
    {
        Table table = new Table().Border(_bar == '│' ? TableBorder.Rounded : TableBorder.Ascii2).AddColumn("worker").AddColumn("result");
        table.AddColumn("restarts", column => column.RightAligned()).AddColumn("time", column => column.RightAligned()).AddColumn("log");
        foreach (WorkerResult result in results)
        {
            Color colour = result.Outcome is WorkerOutcome.Succeeded or WorkerOutcome.Stopped ? Color.Green : Color.Red;
            table.AddRow(
                new Text(result.Name),
                new Text(Describe(result.Outcome, result.ExitCode), colour),
                new Text($"{result.Restarts}"),
                new Text(Numbers.Duration(result.Elapsed)),
                new Text(result.LogFile ?? ""));
        }

        Screen.Create().Write(table);
    }

    private void ShowSometimes(WorkerBars bars)
    {
        if (_barShownAt.TryAdd(bars.Worker, bars.Time) || bars.Time < _barShownAt[bars.Worker] + BarInterval) return;
        _barShownAt[bars.Worker] = bars.Time;
        foreach (string bar in bars.Bars) Write(new(bars.Worker, bar, bars.IsError));
    }

    private string[] ProgressLines()
    {
        if (_progress is not { } progress) return [];
        int filled = (int)(progress.Done * BarLength);
        (char done, char left) = _bar == '│' ? ('━', '─') : ('#', '-');
        string bar = _out.Colour(new(done, filled), Ansi.Bold) + _out.Colour(new(left, BarLength - filled), Ansi.Dim);
        string text = $"{_out.Colour(progress.Percent, Ansi.Bold)} of the run{(progress.TimeLeft is { } time ? $", {time}" : "")}";
        return [$"{_out.Colour(Us.PadRight(_width), Ansi.Dim)} {_bar} {bar}  {text}"];
    }

    private string Line(string worker, string text) =>
        $"{_out.Colour(worker.PadRight(_width), Ansi.ForIndex(_places.GetValueOrDefault(worker)))} {_bar} {_out.Foreign(text)}";

    private void Write(WorkerOutput output)
    {
        (Ansi colours, TextWriter to) = output.IsError ? (_error, Console.Error) : (_out, Console.Out);
        string name = colours.Colour(output.Worker.PadRight(_width), Ansi.ForIndex(_places.GetValueOrDefault(output.Worker)));
        string bar = output.IsError ? colours.Colour($"{_bar}", Ansi.Red) : $"{_bar}";
        to.WriteLine($"{name} {bar} {colours.Foreign(output.Text)}");
    }

    private void Say(string text, bool isWrong = false) =>
        Console.Out.WriteLine($"{_out.Colour(Us.PadRight(_width), Ansi.Dim)} {_bar} {_out.Colour(text, isWrong ? Ansi.Red : Ansi.Dim)}");
}
