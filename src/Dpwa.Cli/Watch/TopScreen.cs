using Dpwa.Cli.Output;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace Dpwa.Cli.Watch;

/// <summary>
/// The screen of <c>dpwa top</c>: the progress, figures of the cluster, a table of the workers, their decisions, and the latest
/// events. It draws on the terminal's alternate screen, so that the previous content returns afterwards.
/// </summary>
/// <remarks>
/// The command's loop calls <see cref="Show"/> once per update. Each frame is laid out for the terminal's present size,
/// rendered to a string, and written over the previous frame in one call. The events get the lines that the other parts
/// leave.
/// </remarks>
internal sealed class TopScreen : IDisposable
{
    /// <summary>Switches to the alternate screen and hides the cursor.</summary>
    private const string EnterScreen = "\e[?1049h\e[?25l";

    /// <summary>Shows the cursor and returns to the normal screen.</summary>
    private const string LeaveScreen = "\e[?25h\e[?1049l";

    /// <summary>Asks the terminal to hold back output until the frame ends, and moves the cursor to the top.</summary>
    private const string BeginFrame = "\e[?2026h\e[H";

    /// <summary>
    /// Clears a line. It must precede the text: after a line of full width, the cursor stays on the last character, and
    /// clearing would remove that.
    /// </summary>
    private const string ClearLine = "\e[2K";

    /// <summary>Lets the terminal show the whole frame at once.</summary>
    private const string EndFrame = "\e[?2026l";

    // In a narrower terminal there is only room for the table.
    private const int NarrowestFigures = 40;

    /// <summary>The lines above the table: the title, two lines of figures, and two empty ones.</summary>
    private const int HeadLines = 5;

    /// <summary>The lines of the table's header.</summary>
    private const int TableHead = 1;

    /// <summary>The lines that are reserved for events, even if workers must be hidden.</summary>
    private const int MinEvents = 3;

    /// <summary>The number of recent events that are remembered.</summary>
    private const int EventsKept = 200;

    private readonly string _title;
    private readonly History _history = new();
    private readonly List<ClusterEvent> _events = [];

    public TopScreen(string title)
    {
        _title = title;
        Console.Out.Write(EnterScreen);
    }

    public void Show(ClusterView view, IReadOnlyList<ClusterEvent> events)
    {
        _history.Add(view);
        _events.AddRange(events);
        _events.RemoveRange(0, Math.Max(0, _events.Count - EventsKept));

        int width = Math.Max(1, Console.WindowWidth);
        int height = Math.Max(1, Console.WindowHeight);
        string frame = Render(view, width, height);

        // Pad the frame with empty lines, so that nothing of the previous one remains.
        IEnumerable<string> lines = frame.TrimEnd('\n').Split('\n').Concat(Enumerable.Repeat("", height)).Take(height);
        string body = string.Join("\r\n", lines.Select(line => ClearLine + line.TrimEnd('\r')));
        Console.Out.Write($"{BeginFrame}{body}{EndFrame}");
        Console.Out.Flush();
    }

    /// <summary>Returns a frame as text with ANSI colours.</summary>
    private string Render(ClusterView view, int width, int height)
    {
        using var frame = new StringWriter();
        bool hasColours = AnsiConsole.Profile.Capabilities.ColorSystem is not ColorSystem.NoColors;
        IAnsiConsole console = AnsiConsole.Create(new()
        {
            Ansi = AnsiSupport.Yes,
            ColorSystem = hasColours ? ColorSystemSupport.Standard : ColorSystemSupport.NoColors,
            Out = new AnsiConsoleOutput(frame),
        });
        console.Profile.Width = width;
        console.Profile.Height = height;
        console.Profile.Capabilities.Unicode = true;
        console.Write(Build(view, width, height));
        return frame.ToString();
    }

    public void Dispose()
    {
        Console.Out.Write(LeaveScreen);
        Console.Out.Flush();
    }

    /// <summary>Builds the lines that fill a terminal of this size.</summary>
    private Rows Build(ClusterView view, int width, int height)
    {
        if (view.Absence is { } absence) return new Rows(Title(view, width), Text.Empty, new Text(absence));

        // Decisions get a quarter of the screen at most. The important ones come first.
        IRenderable[] decisions = [.. DecisionLines.Short(ClusterDecision.Of(view), width).Take(height / 4)];
        if (decisions.Length > 0) decisions = [Text.Empty, .. decisions];
        IRenderable[] progress = view.Progress is { } plan && width >= NarrowestFigures ? [plan.Line(width)] : [];
        if (view.EvaluationText is { } evaluation) progress = [.. progress, new Text(Screen.Truncate(evaluation, width))];

        int freeLines = height - HeadLines - progress.Length - TableHead - decisions.Length - 2;
        int[] rows = ChooseWorkers(view, freeLines - MinEvents);
        int hidden = view.Rows.Length - rows.Length;
        List<IRenderable> lines =
        [
            Title(view, width),
            .. progress,
            Text.Empty,
            width < NarrowestFigures ? Text.Empty : Figures(view, width),
            Text.Empty,
            WorkerTable.Build(view, rows, width, _history),
        ];
        int eventLines = freeLines - rows.Length;
        if (hidden > 0)
        {
            lines.Add(new Markup($"[dim]and {Screen.Plural(hidden, "more worker")}[/]"));
            eventLines--;
        }

        lines.AddRange(decisions);
        if (eventLines > 0)
        {
            lines.Add(Text.Empty);
            lines.AddRange(_events.TakeLast(eventLines).Select(what => Line(what, width)));
        }

        return new Rows(lines);
    }

    /// <summary>Returns the indexes of all workers, or of as many as fit, starting with those that are not running.</summary>
    private static int[] ChooseWorkers(ClusterView view, int most)
    {
        int[] all = view.Rows;
        if (all.Length <= most) return all;
        return [.. all.OrderBy(i => view.Workers[i].State is WatchState.Running).Take(Math.Max(1, most)).Order()];
    }

    private static string HeadlineColour(ClusterView view)
    {
        if (view.Workers.Any(worker => worker.State is WatchState.NotAnswering)) return "red";
        if (view.Running.Any() && view.Running.Count() == view.Rows.Length) return "green";
        return "default";
    }

    private IRenderable Title(ClusterView view, int width)
    {
        string colour = HeadlineColour(view);
        var title = new Markup($"[bold]dpwa top[/]  {Markup.Escape(_title)}  [{colour}]{view.Headline}[/]");
        var hint = new Markup($"[dim]{Time(view.At)}  q to quit[/]");
        if (width < title.Length + 2 + hint.Length) return title;
        var grid = new Grid { Width = width, Expand = true };
        grid.AddColumn(new GridColumn { NoWrap = true, Padding = new(0, 0, 0, 0) });
        grid.AddColumn(new GridColumn { NoWrap = true, Padding = new(0, 0, 0, 0), Alignment = Justify.Right });
        return grid.AddRow(title, hint);
    }

    /// <summary>Builds two lines with two figures of the cluster each, and their curves.</summary>
    private Grid Figures(ClusterView view, int width)
    {
        const int valueWidth = 6;
        const int gap = 1;
        const int curveGap = 3;
        bool isNarrow = width < 64;
        int labelWidth = isNarrow ? 9 : 18;
        int curveWidth = Math.Max(1, Math.Min(width / 2 - labelWidth - valueWidth - 2 * gap - curveGap, 40));
        var grid = new Grid();
        (int Width, int After)[] columns =
            [(labelWidth, gap), (valueWidth, gap), (curveWidth, curveGap), (labelWidth, gap), (valueWidth, gap), (curveWidth, 0)];
        foreach ((int column, int after) in columns)
            grid.AddColumn(new GridColumn { Width = column, NoWrap = true, Padding = new(0, 0, after, 0) });
        bool hasSamples = view.SamplesPerSecond is not null;
        string rate = hasSamples ? "samples/s" : "updates/s";
        grid.AddRow([
            .. Figure("consensus distance", "distance", one => one.ConsensusDistance),
            .. Figure("mean loss", "loss", one => one.MeanLoss),
        ]);
        grid.AddRow([
            .. Figure("clock spread", "spread", one => one.ClockSpread, isRate: true),
            .. Figure($"{rate}, total", rate, one => hasSamples ? one.SamplesPerSecond : one.StepsPerSecond, isRate: true),
        ]);
        return grid;

        IRenderable[] Figure(string name, string shortName, Func<ClusterView, double?> of, bool isRate = false) =>
        [
            new Text(isNarrow ? shortName : name, new Style(decoration: Decoration.Dim)),
            new Text(Numbers.Show(of(view)), new Style(decoration: Decoration.Bold)),
            new Text(_history.Draw(of, curveWidth, isRate), new Style(Color.Aqua)),
        ];
    }

    private static Text Line(ClusterEvent what, int width)
    {
        string text = $"{Time(what.At)}  {what.Text}";
        Color? colour = null;
        if (what.IsBad) colour = Color.Red;
        else if (what.Kind is ClusterEventKind.DecisionWarning) colour = Color.Yellow;
        return new(Screen.Truncate(text, width), new Style(colour));
    }

    private static string Time(DateTimeOffset at) => at.ToLocalTime().ToString("HH:mm:ss");
}
