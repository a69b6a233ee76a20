using Dpwa.Examples.Vision.Data;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace Dpwa.Examples.Demo;

/// <summary>
/// Shows the progress and the results of the demo: live tables on a terminal, occasional lines elsewhere.
/// </summary>
internal sealed class DemoScreen(bool quiet)
{
    private readonly IAnsiConsole _console = quiet
        ? AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(Console.Error) })
        : AnsiConsole.Console;

    public void Introduce(int steps)
    {
        if (quiet)
            return;
        _console.WriteLine();
        _console.MarkupLine("[bold]Dpwa: four workers, one model, no server[/]");
        _console.MarkupLine(
            $"[grey]Training LeNet on synthetic images for {steps} steps (batch size 32).\nEach worker sees only two or three of the ten "
                + "classes.[/]");
    }

    public Table Begin(string title)
    {
        if (!quiet)
            _console.WriteLine();
        return new(_console, title, live: !quiet && _console.Profile.Capabilities.Interactive && !Console.IsOutputRedirected, quiet);
    }

    public void Compare(IReadOnlyDictionary<string, Progress> together, IReadOnlyDictionary<string, Progress> alone, TimeSpan elapsed)
    {
        Spectre.Console.Table table = new Spectre.Console.Table().Border(TableBorder.Rounded)
            .Title("[bold]Test accuracy per class and overall[/]")
            .AddColumn("worker").AddColumn("classes").AddColumn("alone").AddColumn("together");
        foreach (string name in Shares.Workers)
        {
            (Progress with, Progress without) = (together[name], alone[name]);
            table.AddRow(
                $"[bold]{name}[/]",
                Classes(name),
                $"{Strip(without.ByClass!)} {Percent(without.Accuracy),5}",
                $"{Strip(with.ByClass!)} [bold]{Percent(with.Accuracy),5}[/]");
        }

        _console.WriteLine();
        _console.Write(table);
        _console.MarkupLine(
            "[grey]Accuracy for classes 0 to 9: [/][green]██[/][grey] 70 % or more  [/][yellow]▓▓[/][grey] 30 to 70 %  [/]"
                + "[red]░░[/][grey] below 30 %[/]");
        _console.MarkupLine($"[grey]Classes: {string.Join(", ", SyntheticImages.ClassNames.Select((name, i) => $"{i} {name}"))}.[/]");
        _console.WriteLine();
        _console.MarkupLine(
            $"Mean test accuracy: {Percent(alone.Values.Average(w => w.Accuracy))} alone, "
                + $"[bold]{Percent(together.Values.Average(w => w.Accuracy))}[/] together.");
        _console.MarkupLine("The workers exchanged models, but never their training images.");
        _console.MarkupLine(
            $"[grey]{together.Values.Sum(w => w.Exchanges):N0} exchanges, {elapsed.TotalSeconds:0} s in total. "
                + "Next: docs/tutorials/quickstart-dotnet.md[/]");
    }

    private static string Classes(string name) => string.Join(' ', Shares.Of(name));

    private static string Percent(double? share) => share is { } value ? $"{value * 100:0} %" : "–";

    private static string Strip(double[] byClass) => string.Concat(byClass.Select(a => a switch
    {
        >= 0.7 => "[green]██[/]",
        >= 0.3 => "[yellow]▓▓[/]",
        _ => "[red]░░[/]",
    }));

    /// <summary>A live table of the workers of one run.</summary>
    internal sealed class Table : IDisposable
    {
        private static readonly TimeSpan FrameTime = TimeSpan.FromMilliseconds(100);
        private static readonly TimeSpan PlainTime = TimeSpan.FromSeconds(5);

        private readonly IAnsiConsole _console;
        private readonly string _title;
        private readonly bool _quiet;
        private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly Task _live;
        private readonly System.Diagnostics.Stopwatch _sinceShown = System.Diagnostics.Stopwatch.StartNew();
        private Action<IRenderable>? _update;
        private IReadOnlyList<Progress> _last = [];

        public Table(IAnsiConsole console, string title, bool live, bool quiet)
        {
            (_console, _title, _quiet) = (console, title, quiet);
            if (!live && !quiet)
                console.MarkupLineInterpolated($"[bold]{title}[/]");
            _live = live
                ? console.Live(Render([])).StartAsync(async context =>
                {
                    _update = content =>
                    {
                        context.UpdateTarget(content);
                        context.Refresh();
                    };
                    await _done.Task;
                    _update(Render(_last));
                })
                : Task.CompletedTask;
        }

        public void Show(IEnumerable<Progress> workers)
        {
            _last = [.. workers];
            if (_sinceShown.Elapsed < (_update is null ? PlainTime : FrameTime))
                return;
            _sinceShown.Restart();
            if (_update is not null)
                _update(Render(_last));
            else if (!_quiet)
                PlainLine();
        }

        public void Dispose()
        {
            _done.TrySetResult();
            _live.Wait();
            if (_update is null && !_quiet)
                PlainLine();
        }

        // Not on Spectre's console, which would break the line.
        private void PlainLine() => Console.WriteLine("  " + string.Join("   ", _last.Select(w =>
            $"{w.Worker} {w.Step}/{w.Steps}{(w.Step > 0 ? $" loss {w.Loss:0.00}" : "")}{(w.Accuracy is { } a ? $" {a * 100:0} %" : "")}")));

        private Spectre.Console.Table Render(IReadOnlyList<Progress> workers)
        {
            Spectre.Console.Table table = new Spectre.Console.Table().Border(TableBorder.Rounded).Title($"[bold]{_title}[/]")
                .AddColumn("worker")
                .AddColumn("classes")
                .AddColumn("step")
                .AddColumn(Right("loss"))
                .AddColumn(Right("exchanges"))
                .AddColumn("accuracy");
            foreach (string name in Shares.Workers)
            {
                Progress w = workers.FirstOrDefault(p => p.Worker == name) ?? new Progress { Worker = name, Steps = 1 };
                table.AddRow(
                    $"[bold]{name}[/]",
                    Classes(name),
                    Bar(w.Step, w.Steps, 8, "blue") + $" {w.Step,4}",
                    w.Step == 0 ? "–" : $"{w.Loss:0.000}",
                    $"{w.Exchanges}",
                    Bar(w.Accuracy ?? 0, 1, 12, "green") + $" {Percent(w.Accuracy),5}");
            }

            return table;
        }

        private static TableColumn Right(string title) => new TableColumn(title).RightAligned();

        private static string Bar(double value, double of, int width, string colour)
        {
            int filled = (int)Math.Round(Math.Clamp(value / of, 0, 1) * width);
            return $"[{colour}]{new string('━', filled)}[/][grey]{new string('─', width - filled)}[/]";
        }
    }
}
