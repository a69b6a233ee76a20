using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Workers;
using Dpwa.Cli.Watch;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;
using Spectre.Console;

namespace Dpwa.Cli.Run;

/// <summary>
/// Prints the events of a run as text. The programs' lines start with the name of their worker. Dpwa's own messages start with
/// <c>dpwa</c>, whether they come from the launcher or from a worker, and appear once. On a terminal, a progress bar stays in place
/// below the lines.
/// </summary>
/// <remarks>
/// The bar is a footer, which is erased before each line and drawn again after it. A file or a pipe cannot be redrawn,
/// so there it is printed as an ordinary line once a minute. The class is not thread-safe: while workers run, only the
/// thread of the <see cref="WorkerGroup"/>'s event queue calls <see cref="Show"/>.
/// </remarks>
/// <param name="isVerbose">true to show debug messages too, and the programs' bars beside that of the run.</param>
internal sealed class LaunchText(bool isVerbose = false)
{
    private const string LauncherName = "dpwa";
    private const int Utf8CodePage = 65001;

    /// <summary>The columns that the text beside the bar of the run usually needs.</summary>
    private const int ProgressTextWidth = 63;

    private const int MaxBarLength = 30;

    /// <summary>How often the state of a bar becomes a line, where it cannot be drawn in place.</summary>
    private static readonly TimeSpan BarInterval = TimeSpan.FromMinutes(1);

    private readonly Ansi _out = Ansi.OnOutput;
    private readonly Ansi _error = Ansi.OnError;
    private readonly Dictionary<string, int> _indexes = new(StringComparer.Ordinal);
    private readonly char _separator = !Console.IsOutputRedirected && Console.OutputEncoding.CodePage == Utf8CodePage ? '│' : '|';

    /// <summary>The current lines of the programs' progress bars, by worker and output stream.</summary>
    private readonly SortedDictionary<(int Index, bool IsError), string[]> _bars = [];

    private readonly Dictionary<string, DateTimeOffset> _barShownAt = new(StringComparer.Ordinal);

    /// <summary>Each worker's bars that were last printed as lines, so that they are not printed twice.</summary>
    private readonly Dictionary<string, List<string>> _shownBars = new(StringComparer.Ordinal);

    private readonly Footer? _footer = Footer.OnTerminal();
    private readonly CommonLines _common = new();
    private ClusterProgress? _progress;

    /// <summary>The last known progress, which remains when the workers no longer report any.</summary>
    private ClusterProgress? _lastProgress;

    private bool _hasStepped;
    private bool _isFinished;
    private int _nameWidth = LauncherName.Length;

    /// <summary>A program's bar may count only its own worker's steps, or one epoch, so it would disagree with that of the run.</summary>
    private bool ShowsProgramBars => isVerbose || _progress is not { Done: < 1 };

    /// <summary>The columns behind the name and the separator; unlimited for a file or a pipe.</summary>
    private int TextWidth => Screen.Columns is { } columns ? columns - _nameWidth - " | ".Length : int.MaxValue;

    public void Show(LaunchEvent what)
    {
        switch (what)
        {
            case WorkerBars bars:
                ShowBars(bars);
                break;
            case ProgressChanged progressed:
                _progress = progressed.Progress;
                _hasStepped |= progressed.HasStepped;
                _lastProgress = progressed.Progress ?? _lastProgress;
                if (_footer is null) ShowIfDue(progressed);
                break;
            default:
                _footer?.Erase();
                Print(what);
                break;
        }

        _isFinished |= what is GroupFinished or LaunchDetached;
        if (!_isFinished) _footer?.Draw(FooterLines());
    }

    private void Print(LaunchEvent what)
    {
        switch (what)
        {
            case LaunchPlanned { Plan: var plan }:
                foreach (WorkerSpec worker in plan.Workers) _indexes[worker.Name] = _indexes.Count;
                _nameWidth = Math.Max(LauncherName.Length, plan.Workers.Max(worker => worker.Name.Length));
                break;
            case LaunchDetached { Directory: var directory }:
                PrintDetached(directory);
                break;
            case InvitationReady invites:
                invites.Invitation.Print();
                Console.Out.WriteLine();
                break;
            case WorkerOutput output:
                PrintOutput(output);
                break;
            case GroupFinished finished:
                PrintResults(finished);
                break;
        }

        foreach (MessageLine message in LaunchMessages.Of(what)) Say(message);
    }

    private void PrintDetached(LogDirectory directory)
    {
        int supervisor = directory.Record.Supervisor.Id;
        WriteOwn($"The run continues in the background with {Screen.Plural(_indexes.Count, "worker")} (supervisor pid {supervisor}).");
        WriteOwn($"Follow its output:  {(OperatingSystem.IsWindows() ? "Get-Content -Wait" : "tail -f")} {directory.SupervisorLog}");
        WriteOwn($"Stop it:            dpwa stop{LogDirectory.StopOption(directory.Location)}");
    }

    private void PrintOutput(WorkerOutput output)
    {
        int start = MessageLine.IndexIn(output.Text);
        if (start < 0)
        {
            PrintProgramLine(output);
            return;
        }

        string before = output.Text[..start].TrimEnd();
        if (before.Length > 0) PrintProgramLine(output with { Text = before });
        PrintMessage(output.Worker, MessageLine.Parse(output.Text[start..])!.Value.About(output.Worker));
    }

    private void PrintProgramLine(WorkerOutput output)
    {
        // A line that overwrites a bar counts as a bar at first, so it may have been shown as one.
        bool isShown = _shownBars.GetValueOrDefault(output.Worker)?.Remove(output.Text) is true;
        bool isRepeated = _common.IsRepeated(output);
        if (!isRepeated && !isShown) Write(output);
    }

    private void PrintMessage(string worker, MessageLine message)
    {
        if (message.Level is LogLevel.Debug)
        {
            Say(message with { Text = $"[{worker}] {message.Text}" });
            return;
        }

        if (_common.IsRepeated(worker, message)) return;
        if (message.Level is LogLevel.Error) message = message with { Text = $"Error: {message.Text}" };

        // A worker's problems must reach the terminal even if the output goes to a file.
        Say(message, isError: message.Level >= LogLevel.Warning);
    }

    private void PrintResults(GroupFinished finished)
    {
        if (!LaunchMessages.WentWell(finished)) PrintTable(finished.Results);
        if (finished.Summaries.Count > 0 || _lastProgress is not { Done: > 0 and < 1 } last) return;
        Say(MessageLine.Warning($"This machine's workers ended at about {last.Percent} of the run, without a final merge. "
            + "They could not pass their last updates on."));
    }

    private void PrintTable(IReadOnlyList<WorkerResult> results)
    {
        Table table = new Table().Border(_separator == '│' ? TableBorder.Rounded : TableBorder.Ascii2);
        table.AddColumn("worker").AddColumn("result");
        table.AddColumn("restarts", column => column.RightAligned()).AddColumn("time", column => column.RightAligned()).AddColumn("log");
        foreach (WorkerResult result in results)
        {
            Color colour = result.Outcome is WorkerOutcome.Succeeded or WorkerOutcome.Stopped ? Color.Green : Color.Red;
            table.AddRow(
                new Text(result.Name),
                new Text(LaunchMessages.Describe(result.Outcome, result.ExitCode), colour),
                new Text($"{result.Restarts}"),
                new Text(Words.Duration(result.Elapsed)),
                new Text(result.LogFile ?? ""));
        }

        Screen.Create().Write(table);
    }

    private void ShowBars(WorkerBars bars)
    {
        // One of Dpwa's messages has overwritten a bar, and will follow as a line.
        string[] texts = [.. bars.Bars.Where(bar => MessageLine.IndexIn(bar) < 0)];
        _bars[(_indexes.GetValueOrDefault(bars.Worker), bars.IsError)] = [.. texts.Select(bar => Line(bars.Worker, bar))];
        if (_footer is not null || !ShowsProgramBars || !TryTakeTurn(bars.Worker, bars.Time)) return;

        _shownBars[bars.Worker] = [.. texts];
        foreach (string bar in texts) Write(new WorkerOutput(bars.Worker, bar, bars.IsError));
    }

    private void ShowIfDue(ProgressChanged progressed)
    {
        if (progressed.Progress is not { Done: < 1 } progress) return;
        if (!TryTakeTurn(LauncherName, progressed.Time)) return;
        WriteOwn($"{progress.Percent} of the run{progress.Details}");
    }

    /// <summary>Returns true at most once per <see cref="BarInterval"/> for a source, and not during its first one.</summary>
    private bool TryTakeTurn(string source, DateTimeOffset now)
    {
        _barShownAt.TryAdd(source, now);
        if (now < _barShownAt[source] + BarInterval) return false;
        _barShownAt[source] = now;
        return true;
    }

    private string[] FooterLines()
    {
        string[] programBars = ShowsProgramBars ? [.. _bars.Values.SelectMany(lines => lines)] : [];
        if (_progress is { Done: < 1 } progress) return [.. programBars, OwnLine(BarOf(progress), _out)];
        if (programBars.Length > 0) return programBars;

        // Imports and data can take minutes, and so can the final merge on a slow link.
        if (_progress is not null) return [OwnLine(_out.Colour("Finishing...", Ansi.Dim), _out)];
        bool isStarting = _indexes.Count > 0 && !_hasStepped;
        return isStarting ? [OwnLine(_out.Colour("Waiting for the first step...", Ansi.Dim), _out)] : [];
    }

    private string BarOf(ClusterProgress progress)
    {
        int length = Math.Clamp(TextWidth - ProgressTextWidth, 0, MaxBarLength);
        int filled = (int)(progress.Done * length);
        bool isUnicode = _separator == '│';
        char done = isUnicode ? '━' : '#';
        char left = isUnicode ? '─' : '-';
        string bar = _out.Colour(new(done, filled), Ansi.Bold) + _out.Colour(new(left, length - filled), Ansi.Dim);
        return $"{bar} {_out.Colour(progress.Percent, Ansi.Bold)}{progress.Details}";
    }

    private string Line(string worker, string text, bool isError = false)
    {
        Ansi colours = isError ? _error : _out;
        string name = colours.Colour(worker.PadRight(_nameWidth), Ansi.ForIndex(_indexes.GetValueOrDefault(worker)));
        return $"{name} {(isError ? colours.Colour($"{_separator}", Ansi.Red) : _separator)} {colours.Foreign(text)}";
    }

    private void Write(WorkerOutput output) =>
        (output.IsError ? Console.Error : Console.Out).WriteLine(Line(output.Worker, output.Text, output.IsError));

    private void Say(MessageLine message, bool isError = false)
    {
        if (message.Level is LogLevel.Debug && !isVerbose) return;

        string text = WithRelativePaths(message.Text);
        if (message.Level is LogLevel.Warning) text = $"Warning: {text}";
        string? colour = message.Level switch
        {
            LogLevel.Debug => Ansi.Dim,
            LogLevel.Information => null,
            LogLevel.Warning => Ansi.Yellow,
            _ => Ansi.Red,
        };
        (TextWriter stream, Ansi colours) = isError ? (Console.Error, _error) : (Console.Out, _out);
        foreach (string row in WordWrap.Rows(text, TextWidth))
            stream.WriteLine(OwnLine(colour is null ? colours.Foreign(row) : colours.Colour(row, colour), colours));
    }

    /// <summary>The paths in the workers' messages are absolute, because other machines see them too.</summary>
    private static string WithRelativePaths(string text)
    {
        if (WorkingDirectory.OrEmpty is not [_, ..] folder) return text;
        char separator = Path.DirectorySeparatorChar;
        return text.Replace($" {folder}{separator}", $" .{separator}", StringComparison.Ordinal);
    }

    private void WriteOwn(string text) => Console.Out.WriteLine(OwnLine(text, _out));

    private string OwnLine(string text, Ansi colours) =>
        $"{colours.Colour(LauncherName.PadRight(_nameWidth), Ansi.Bold)} {_separator} {text}";
}
