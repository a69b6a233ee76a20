using System.Globalization;
using Dpwa.Cli.Output;
using Spectre.Console;

namespace Dpwa.Cli.Watch;

/// <summary>
/// Builds a table with one row for each worker. In narrow terminals, the least important columns are omitted; in wide
/// ones, curves are added.
/// </summary>
internal static class NodeTable
{
    private const int Padding = 2, ShortestCurve = 8, LongestCurve = 40;
    private static readonly Style Good = new(Color.Green), Bad = new(Color.Red), Drawn = new(Color.Aqua);
    private static readonly Style Gone = new(decoration: Decoration.Dim);

    // The second argument is the priority; 0 is the most important column.
    private static readonly Column[] Columns =
    [
        new("worker", 0, node => node.Node.Name, IsLeft: true),
        new("state", 1, node => node.Condition, IsLeft: true),
        new("step", 2, node => Numbers.Count(node.Status?.Round)),
        new("clock", 8, node => node.Status?.Clock.ToString("#,0.0", CultureInfo.InvariantCulture) ?? Numbers.Unknown),
        new("loss", 3, node => Numbers.Show(node.Status?.Loss)) { Curve = node => node.Status?.Loss },
        new("steps/s", 4, node => Numbers.Show(node.StepsPerSecond)) { Curve = node => node.StepsPerSecond, IsRate = true },
        new("samples/s", 7, node => Numbers.Show(node.SamplesPerSecond)) { IsOptional = true },
        new("ok", 5, node => Numbers.Count(node.Status?.Averaged)),
        new("failed", 6, node => Numbers.Count(node.Status?.Failed)),
        new("NaN", 9, node => node.Status?.ModelReplacements is { } times ? Numbers.Count(times) : Numbers.Unknown) { IsOptional = true },
        new("in", 10, node => Numbers.Bytes(node.BytesIn)),
        // Peers that read shared memory do not report it, so the number may be unknown.
        new("out", 11, node => Numbers.Bytes(node.BytesOut is 0 ? null : node.BytesOut)) { IsOptional = true },
        new("score", 9, node => node.Score is { } score ? score.ToString("0", CultureInfo.InvariantCulture) : Numbers.Unknown),
    ];

    /// <param name="history">The data for curves; null for a table without curves.</param>
    public static Table Build(ClusterView view, IReadOnlyList<int> rows, int width, History? history = null)
    {
        NodeView[] nodes = rows.Select(row => view.Workers[row]).ToArray();
        var shown = Columns.Where(column => !column.IsOptional || view.Workers.Any(node => column.Text(node) != Numbers.Unknown)).ToList();
        while (shown.Count > 2 && shown.Sum(Width) > width) shown.Remove(shown.MaxBy(column => column.Priority)!);
        Column[] curves = shown.Where(column => history is not null && column.Curve is not null).ToArray();
        int length = curves.Length == 0 ? 0 : Math.Min((width - shown.Sum(Width)) / curves.Length - Padding, LongestCurve);

        Table table = new Table().Border(TableBorder.None);
        var cells = new List<(string[] Texts, Style? Style)>();
        foreach (Column column in shown)
        {
            Add(column.Header, column.IsLeft, Width(column) - Padding);
            cells.Add(([.. nodes.Select(column.Text)], null));
            if (length < ShortestCurve || !curves.Contains(column)) continue;
            Add("", isLeft: true, length);
            cells.Add((history!.Draw(column.Curve!, rows, length, column.IsRate), Drawn));
        }

        for (int i = 0; i < nodes.Length; i++)
        {
            NodeView node = nodes[i];
            table.AddRow(cells.Select((cell, at) => new Text(cell.Texts[i], node.State switch
            {
                WatchState.Running => at == 1 ? Good : cell.Style,
                WatchState.Left => Gone,
                WatchState.Waiting when node.IsAbsent => Gone,
                _ => at < 2 ? Bad : Gone,
            })));
        }

        return table;

        int Width(Column column) => nodes.Select(node => column.Text(node).Length).Append(column.Header.Length).Max() + Padding;

        void Add(string header, bool isLeft, int columnWidth) => table.AddColumn(new TableColumn(new Text(header, Gone))
        {
            Alignment = isLeft ? Justify.Left : Justify.Right,
            Padding = new(0, 0, Padding, 0),
            Width = columnWidth,
            NoWrap = true,
        });
    }

    private sealed record Column(string Header, int Priority, Func<NodeView, string> Text, bool IsLeft = false)
    {
        public Func<NodeView, double?>? Curve { get; init; }

        public bool IsRate { get; init; }

        /// <summary>true if the column is omitted when it has no values.</summary>
        public bool IsOptional { get; init; }
    }
}
