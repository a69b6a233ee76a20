using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Watch;
using Microsoft.Extensions.Logging;
using Spectre.Console;

namespace Dpwa.Cli.Run;

/// <summary>
/// Prints the events of a run as text. Each line starts with the name of its source, and a table of results and the run's
/// summary follow at the end. On a terminal, progress bars stay in place below the lines.
/// </summary>
/// <remarks>
/// The bars form a footer, which is erased before each line and drawn again after it. A file or a pipe cannot be redrawn,
/// so there the bars are printed as ordinary lines once a minute. The class is not thread-safe: while workers run, only the
/// thread of the <see cref="WorkerGroup"/>'s event queue calls <see cref="Show"/>.
/// </remarks>
internal sealed class RunText
{
    private const string LauncherName = "dpwa";
    private const int Utf8CodePage = 65001;
    private const int BarLength = 20;

    private const string FailedAsSaver = "But the program has failed after the training. If no worker has saved the model, run the same "
        + "command again. With 'dpwa relay --keep', that takes no training step.";

    private static string NeverJoined(WorkerResult worker) => $"""
        A program that never joins the run trains a model of its own in each worker, and they may have overwritten each other's files.
        {worker.Language.HowToJoin}
        If the command does not train, or starts the program in a container, set {WorkerGroup.RequireJoinVariable}=0.
        """;

    /// <summary>How often the state of a bar becomes a line, where it cannot be drawn in place.</summary>
    private static readonly TimeSpan BarInterval = TimeSpan.FromMinutes(1);

    private readonly Ansi _out = Ansi.OnOutput;
    private readonly Ansi _error = Ansi.OnError;
    private readonly Dictionary<string, int> _indexes = new(StringComparer.Ordinal);
    private readonly char _separator = !Console.IsOutputRedirected && Console.OutputEncoding.CodePage == Utf8CodePage ? '│' : '|';

    /// <summary>The current lines of the progress bars, by worker and output stream.</summary>
    private readonly SortedDictionary<(int Index, bool IsError), string[]> _bars = [];

    private readonly Dictionary<string, DateTimeOffset> _barShownAt = new(StringComparer.Ordinal);

    /// <summary>Each worker's bars that were last printed as lines, so that they are not printed twice.</summary>
    private readonly Dictionary<string, List<string>> _shownBars = new(StringComparer.Ordinal);

    private readonly Footer? _footer = Footer.OnTerminal();
    private readonly CommonLines _common = new();
    private RunProgress? _progress;

    /// <summary>The last known progress, which remains when the workers no longer report any.</summary>
    private RunProgress? _lastProgress;

    private bool _isFinished;
    private int _nameWidth = LauncherName.Length;

    public void Show(LaunchEvent what)
    {
        switch (what)
        {
            case WorkerBars bars:
                _bars[(_indexes.GetValueOrDefault(bars.Worker), bars.IsError)] = [.. bars.Bars.Select(bar => Line(bars.Worker, bar))];
                if (_footer is null) ShowIfDue(bars);
                break;
            case RunProgressed progressed:
                _progress = progressed.Progress;
                _lastProgress = progressed.Progress ?? _lastProgress;
                if (_footer is null) ShowIfDue(progressed);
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
                foreach (WorkerSpec worker in plan.Workers) _indexes[worker.Name] = _indexes.Count;
                _nameWidth = Math.Max(LauncherName.Length, plan.Workers.Max(worker => worker.Name.Length));
                foreach (string note in plan.Notes) Say(note);
                break;
            case RunDetached { Directory: var directory }:
                int supervisor = directory.Record.Supervisor.Id;
                Say($"The run continues in the background with {Screen.Plural(_indexes.Count, "worker")} (supervisor pid {supervisor}).");
                Say($"Follow its output:  {(OperatingSystem.IsWindows() ? "Get-Content -Wait" : "tail -f")} {directory.SupervisorLog}");
                Say($"Stop it:            dpwa stop{RunDirectory.StopOption(directory.Location)}");
                break;
            case RunInvites invites:
                invites.Invitation.Print();
                Console.Out.WriteLine();
                break;
            case WorkerOutput output:
                // A line that overwrites a bar counts as a bar at first, so it may have been shown as one.
                bool isShown = _shownBars.GetValueOrDefault(output.Worker)?.Remove(output.Text) is true;
                bool isRepeated = _common.IsRepeated(output);
                if (!isRepeated && !isShown) Write(output);
                break;
            case GroupFinished finished:
                PrintEnd(finished);
                break;
            case Notice notice:
                foreach (string line in notice.Text.Split('\n')) Say(line.TrimEnd(), isError: notice.Level is LogLevel.Error);
                break;
            case WorkerStarted started:
                Say(Describe(started));
                break;
            case WorkerExited(var worker, var exitCode, var outcome):
                string result = outcome is WorkerOutcome.Killed ? "was killed" : Describe(outcome, exitCode);
                Say($"{worker} {result}.", isError: outcome is not (WorkerOutcome.Succeeded or WorkerOutcome.Stopped));
                break;
        }
    }

    private void PrintEnd(GroupFinished finished)
    {
        // The summary has a table of all workers, to which that of the local processes adds nothing if all went well.
        bool hasSummary = finished.Summaries.Count > 0;
        bool wentWell = finished.Results.All(result => result.Outcome == WorkerOutcome.Succeeded && result.Restarts == 0);
        if (!hasSummary || !wentWell) Summarize(finished.Results);

        if (hasSummary)
        {
            foreach (string line in finished.Summaries.SelectMany(text => text.Split('\n'))) Console.Out.WriteLine(_out.Foreign(line));
        }
        else if (_lastProgress is { Done: > 0 and < 1 } last)
        {
            Console.Out.WriteLine($"This machine's workers ended at about {last.Percent} of the run, without a final merge. "
                + "They could not pass their last updates on.");
        }

        if (finished.Results.Any(result => result.HasFailedAsSaver)) Console.Out.WriteLine(FailedAsSaver);
        if (finished.Results.FirstOrDefault(result => result.Outcome is WorkerOutcome.NeverJoined) is { } alone)
            Console.Out.WriteLine(NeverJoined(alone));
        if (finished.Results.Select(result => result.FailedAfterRemoteSaver).FirstOrDefault(name => name is not null) is { } saver)
            Console.Out.WriteLine(_out.Foreign(FailedAfterRemoteSave(saver)));
    }

    private static string FailedAfterRemoteSave(string saver) =>
        $"The command has failed after a program whose model only {saver} has saved, on its own machine. If the next program loads that "
        + "model, save it to a folder that all machines share.";

    private static string Describe(WorkerStarted started)
    {
        if (started.Restarts > 0) return $"{started.Worker} started again (pid {started.ProcessId}, restart {started.Restarts}).";
        if (started.Cpus is not { } cpus) return $"{started.Worker} started (pid {started.ProcessId}).";
        string noun = cpus.Count == 1 ? "CPU" : "CPUs";
        return $"{started.Worker} started (pid {started.ProcessId}, {noun} {cpus}).";
    }

    private static string Describe(WorkerOutcome outcome, int exitCode) => outcome switch
    {
        WorkerOutcome.Succeeded => "finished",
        WorkerOutcome.Stopped => "stopped",
        WorkerOutcome.Killed => "killed",
        WorkerOutcome.RanTwoPrograms => "failed: it ran two programs at once",
        WorkerOutcome.NeverJoined => "failed: it never joined the run",
        _ => $"failed: {ExitCodes.Describe(exitCode)}",
    };

    private void Summarize(IReadOnlyList<WorkerResult> results)
    {
        Table table = new Table().Border(_separator == '│' ? TableBorder.Rounded : TableBorder.Ascii2);
        table.AddColumn("worker").AddColumn("result");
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

    private void ShowIfDue(WorkerBars bars)
    {
        if (!TryTakeTurn(bars.Worker, bars.Time)) return;
        _shownBars[bars.Worker] = [.. bars.Bars];
        foreach (string bar in bars.Bars) Write(new WorkerOutput(bars.Worker, bar, bars.IsError));
    }

    private void ShowIfDue(RunProgressed progressed)
    {
        if (progressed.Progress is not { } progress) return;
        if (!TryTakeTurn(LauncherName, progressed.Time)) return;
        Say($"{progress.Percent} of the run{DetailsOf(progress)}");
    }

    /// <summary>Returns true at most once per <see cref="BarInterval"/> for a source, and not during its first one.</summary>
    private bool TryTakeTurn(string source, DateTimeOffset now)
    {
        _barShownAt.TryAdd(source, now);
        if (now < _barShownAt[source] + BarInterval) return false;
        _barShownAt[source] = now;
        return true;
    }

    private string[] ProgressLines()
    {
        if (_progress is not { } progress) return [];
        int filled = (int)(progress.Done * BarLength);
        bool isUnicode = _separator == '│';
        char done = isUnicode ? '━' : '#';
        char left = isUnicode ? '─' : '-';
        string bar = _out.Colour(new(done, filled), Ansi.Bold) + _out.Colour(new(left, BarLength - filled), Ansi.Dim);
        string text = $"{_out.Colour(progress.Percent, Ansi.Bold)} of the run{DetailsOf(progress)}";
        return [$"{_out.Colour(LauncherName.PadRight(_nameWidth), Ansi.Dim)} {_separator} {bar}  {text}"];
    }

    private string DetailsOf(RunProgress progress) => progress.Beside(_bars.Values.SelectMany(lines => lines)).Details;

    private string Line(string worker, string text, bool isError = false)
    {
        Ansi colours = isError ? _error : _out;
        string name = colours.Colour(worker.PadRight(_nameWidth), Ansi.ForIndex(_indexes.GetValueOrDefault(worker)));
        return $"{name} {(isError ? colours.Colour($"{_separator}", Ansi.Red) : _separator)} {colours.Foreign(text)}";
    }

    private void Write(WorkerOutput output) =>
        (output.IsError ? Console.Error : Console.Out).WriteLine(Line(output.Worker, output.Text, output.IsError));

    private void Say(string text, bool isError = false)
    {
        string name = _out.Colour(LauncherName.PadRight(_nameWidth), Ansi.Dim);
        string message = _out.Colour(text, isError ? Ansi.Red : Ansi.Dim);
        Console.Out.WriteLine($"{name} {_separator} {message}");
    }
}
