using System.Globalization;
using Dpwa.Simulation.Problems;
using Dpwa.Simulation.Runs;
using ScottPlot;
using ScottPlot.Plottables;
using ScottPlot.TickGenerators;
using SkiaSharp;

namespace Dpwa.Cli.Simulate;

/// <summary>Draws what the workers have learned over time, with one line for each simulation.</summary>
internal static class SimulationPlot
{
    private const int Width = 900, Height = 560;

    // Twice the resolution, for sharp text on modern screens.
    private const int Scale = 2;

    // The palette of Okabe and Ito for colour-blind readers, without its yellow, which is hard to see on white.
    private static readonly string[] Colours = ["#0072B2", "#D55E00", "#009E73", "#CC79A7", "#56B4E9", "#E69F00", "#000000"];

    private static readonly string[] Fonts = ["Segoe UI", "Helvetica", "Arial", "Liberation Sans", "DejaVu Sans", "Noto Sans"];

    public static bool IsAvailable => true;

    public static void Write(string path, IReadOnlyList<SimulationReport> reports)
    {
        SimulationSettings settings = reports[0].Plan.Settings;
        bool learns = settings.Problem.Kind is not ProblemKind.Consensus;
        double Value(RoundFigures figures) => learns ? figures.Loss : figures.ConsensusDistance;

        using var plot = new Plot();
        plot.Add.Palette = Palette.FromColors(Colours);
        plot.Title($"{settings.Options.Workers.Count} workers, {settings.Problem.Kind.ToString().ToLowerInvariant()}");
        plot.XLabel("simulated time (s)");
        plot.YLabel(learns ? "loss of the averaged model" : "consensus distance Σ‖x − mean‖²");

        double[] all =
        [.. reports.SelectMany(report => report.Result.Rounds).Select(Value).Where(value => value > 0 && double.IsFinite(value))];
        bool isLog = all.Length > 0 && all.Max() > 100 * all.Min();
        foreach (SimulationReport report in reports)
        {
            Coordinates[] points =
            [
                .. from figures in report.Result.Rounds
                   let value = isLog ? Math.Log10(Value(figures)) : Value(figures)
                   where double.IsFinite(value)
                   select new Coordinates(figures.Time, value),
            ];
            Scatter line = plot.Add.ScatterLine(points);
            line.LineWidth = 2;
            line.LegendText = report.Plan.Name;
        }

        if (isLog)
        {
            // ScottPlot has no logarithmic scale, but ticks for values that are logarithms.
            plot.Axes.Left.TickGenerator = new NumericAutomatic
            {
                IntegerTicksOnly = true,
                MinorTickGenerator = new LogMinorTickGenerator(),
                LabelFormatter = exponent =>
                    Math.Pow(10, exponent).ToString(exponent is > -4 and < 4 ? "G3" : "0e0", CultureInfo.InvariantCulture),
            };
        }

        plot.Axes.Margins(horizontal: 0);
        plot.ShowLegend(Edge.Bottom);
        plot.Legend.OutlineWidth = 0;
        plot.Legend.ShadowColor = Colors.Transparent;
        plot.Legend.TightHorizontalWrapping = true;

        // On Linux, ScottPlot may choose a font with serifs.
        string[] installed = [.. SKFontManager.Default.FontFamilies];
        if (Array.Find(Fonts, installed.Contains) is { } font) plot.Font.Set(font);
        if (Path.GetExtension(path).Equals(".svg", StringComparison.OrdinalIgnoreCase))
        {
            plot.SaveSvg(path, Width, Height);
        }
        else
        {
            plot.ScaleFactor = Scale;
            plot.SavePng(path, Width * Scale, Height * Scale);
        }

        if (installed.Length == 0)
            Console.Error.WriteLine($"{path} has no text, because no font is installed. On Debian and Ubuntu, install fonts-dejavu-core.");
    }
}
