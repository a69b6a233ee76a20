using Dpwa.Cli.Output;
using Spectre.Console;

namespace Dpwa.Cli.Watch;

/// <summary>
/// Builds a table with one row for each worker. In narrow terminals, the least important columns are omitted; in wide
/// ones, curves are added.
/// </summary>
internal static class WorkerTable
{
    /// <summary>The number of leading columns that are never dropped: the name and the state.</summary>
    private const int RequiredColumns = 2;

    /// <summary>The index of the column "state".</summary>
    private const int StateColumn = 1;

    /// <summary>The spaces after each column.</summary>
    private const int Padding = 2;

    /// <summary>If fewer characters are left for each curve, none is drawn.</summary>
    private const int ShortestCurve = 8;

    /// <summary>The maximum width of a curve, in characters.</summary>
    private const int LongestCurve = 40;

    /// <summary>The maximum width of a host name. Those of clouds can fill half a screen.</summary>
    private const int LongestHost = 20;

    private static readonly Style Good = new(Color.Green);
    private static readonly Style Bad = new(Color.Red);
    private static readonly Style CurveStyle = new(Color.Aqua);
    private static readonly Style Dimmed = new(decoration: Decoration.Dim);

    // If the terminal is too narrow, the columns with the highest priority numbers are dropped first.
    private static readonly Column[] Columns =
    [
        new("worker", Priority: 0, worker => worker.Endpoint.Name, IsLeft: true),
        new("state", Priority: 1, worker => worker.Condition, IsLeft: true),
        new("machine", Priority: 6, worker => Screen.Truncate(worker.Machine ?? Numbers.Unknown, LongestHost), IsLeft: true)
        {
            IsOptional = true,
        },
        new("step", Priority: 2, worker => Numbers.Count(worker.Status?.ShownStep)),
        new("updates", Priority: 9, worker => Numbers.Count(worker.Status is { RunStep: not null } status ? status.Step : null))
        {
            IsOptional = true,
        },
        new("clock", Priority: 10, worker => worker.Status?.Clock.ToString("#,0.0") ?? Numbers.Unknown),
        new("loss", Priority: 3, worker => Numbers.Show(worker.Status?.Loss)) { Curve = worker => worker.Status?.Loss },
        new("updates/s", Priority: 4, worker => Numbers.Show(worker.StepsPerSecond))
        {
            Curve = worker => worker.StepsPerSecond,
            IsRate = true,
        },
        new("samples/s", Priority: 8, worker => Numbers.Show(worker.SamplesPerSecond)) { IsOptional = true },
        new("averaged", Priority: 5, worker => Numbers.Count(worker.Status?.Averaged)),
        new("failed", Priority: 6, worker => Numbers.Count(worker.Status?.Failed)),
        new("NaN", Priority: 10, worker => Numbers.Count(worker.Status?.ModelReplacements)) { IsOptional = true },
        new("received", Priority: 11, worker => Numbers.Bytes(worker.BytesIn)),
        new("sent", Priority: 7, worker => Numbers.Bytes(worker.BytesOut)),
        new("score", Priority: 10, worker => worker.Score is { } score ? score.ToString("0") : Numbers.Unknown),
    ];

    /// <param name="history">The data for curves; null for a table without curves.</param>
    public static Table Build(ClusterView view, IReadOnlyList<int> rows, int width, History? history = null)
    {
        WorkerView[] workers = rows.Select(row => view.Workers[row]).ToArray();
        List<Column> shown =
            [.. Columns.Where(column => !column.IsOptional || view.Workers.Any(worker => column.Text(worker) != Numbers.Unknown))];
        while (shown.Count > RequiredColumns && shown.Sum(Width) > width) shown.Remove(shown.MaxBy(column => column.Priority)!);

        // The curves share the width that the columns leave.
        Column[] curves = shown.Where(column => history is not null && column.Curve is not null).ToArray();
        int curveLength = curves.Length == 0 ? 0 : Math.Min((width - shown.Sum(Width)) / curves.Length - Padding, LongestCurve);

        Table table = new Table().Border(TableBorder.None);
        var cells = new List<(string[] Texts, Style? Style)>();
        foreach (Column column in shown)
        {
            Add(column.Header, column.IsLeft, Width(column) - Padding);
            cells.Add(([.. workers.Select(column.Text)], null));
            if (curveLength < ShortestCurve || !curves.Contains(column)) continue;
            Add("", isLeft: true, curveLength);
            cells.Add((history!.Draw(column.Curve!, rows, curveLength, column.IsRate), CurveStyle));
        }

        for (int i = 0; i < workers.Length; i++)
        {
            WorkerView worker = workers[i];
            table.AddRow(cells.Select((cell, column) => new Text(cell.Texts[i], StyleOf(worker, column, cell.Style))));
        }

        return table;

        int Width(Column column) => workers.Select(worker => column.Text(worker).Length).Append(column.Header.Length).Max() + Padding;

        void Add(string header, bool isLeft, int columnWidth) => table.AddColumn(new TableColumn(new Text(header, Dimmed))
        {
            Alignment = isLeft ? Justify.Left : Justify.Right,
            Padding = new(0, 0, Padding, 0),
            Width = columnWidth,
            NoWrap = true,
        });
    }

    /// <summary>Returns the style of a cell. The first two columns, the name and the state, show how the worker is doing.</summary>
    private static Style? StyleOf(WorkerView worker, int column, Style? usual) => worker.State switch
    {
        WatchState.Running => column == StateColumn ? Good : usual,
        WatchState.Left => Dimmed,
        WatchState.Waiting when worker.IsAbsent => Dimmed,
        _ => column < RequiredColumns ? Bad : Dimmed,
    };

    private sealed record Column(string Header, int Priority, Func<WorkerView, string> Text, bool IsLeft = false)
    {
        public Func<WorkerView, double?>? Curve { get; init; }

        public bool IsRate { get; init; }

        /// <summary>true if the column is omitted when it has no values.</summary>
        public bool IsOptional { get; init; }
    }
}
