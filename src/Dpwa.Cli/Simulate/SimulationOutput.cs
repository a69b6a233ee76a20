using System.Globalization;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Simulation.Runs;
using Spectre.Console;

namespace Dpwa.Cli.Simulate;

internal static class SimulationOutput
{
    private const int MaxRows = 20;
    private const double Together = 1e-4;

    /// <summary>Prints one object for one simulation, and <c>{"runs": […]}</c> for several.</summary>
    public static void PrintJson(IReadOnlyList<SimulationReport> reports) =>
        Json.Print(reports is [var only] ? Of(only) : new JsonObject { ["runs"] = Json.Array(reports.Select(Of)) });

    public static void PrintCsv(IReadOnlyList<SimulationReport> reports)
    {
        Console.Out.WriteLine("method,topology,round,time_s,consensus_distance,bytes_per_worker,loss,worker_loss");
        foreach ((PlannedSimulation plan, SimulationResult result, double _, double _) in reports)
        {
            foreach (RoundFigures figures in result.Rounds)
            {
                Console.Out.WriteLine(string.Create(
                    CultureInfo.InvariantCulture,
                    $"{plan.Method},{plan.Topology},{figures.Round},{figures.Time:R},{figures.ConsensusDistance:R},"
                    + $"{figures.BytesPerWorker:R},{figures.Loss:R},{figures.WorkerLoss:R}"));
            }
        }
    }

    /// <summary>Prints a table for each simulation, and a summary that compares them.</summary>
    public static void PrintTables(IReadOnlyList<SimulationReport> reports)
    {
        IAnsiConsole console = Screen.Create();
        SimulationSettings settings = reports[0].Plan.Settings;
        string repeated = settings.Repeat > 1 ? $", mean of {settings.Repeat} runs" : "";
        string problem = settings.Problem.Kind.ToString().ToLowerInvariant();
        string workers = Screen.Plural(settings.Options.Workers.Count, "worker");
        console.WriteLine($"{workers}, {problem} problem, {Screen.Plural(settings.Rounds, "round")}{repeated}");
        foreach (SimulationReport report in reports) console.Write(Course(report));
        console.Write(Summary(reports));
        console.MarkupLine("[dim]Consensus distance is Σ‖x − mean‖² over all workers. Loss is that of the averaged model "
            + "on all data. Times are simulated, except for wall time.[/]");
    }

    private static JsonObject Of(SimulationReport report) => new()
    {
        ["method"] = report.Plan.Method,
        ["topology"] = report.Plan.Topology,
        ["workers"] = report.Plan.Settings.Options.Workers.Count,
        ["trace_hash"] = report.Result.TraceHash.ToString("x16", CultureInfo.InvariantCulture),
        ["seconds"] = report.Seconds,
        ["peak_rss_mb"] = report.PeakRssMb,
        ["steps_per_second"] = Finite(report.Result.StepsPerSecond),
        ["rounds"] = Json.Array(report.Result.Rounds.Select(Of)),
    };

    private static JsonObject Of(RoundFigures figures) => new()
    {
        ["round"] = figures.Round,
        ["time_s"] = figures.Time,
        ["consensus_distance"] = Finite(figures.ConsensusDistance),
        ["bytes_per_worker"] = figures.BytesPerWorker,
        ["loss"] = Finite(figures.Loss),
        ["worker_loss"] = Finite(figures.WorkerLoss),
    };

    // JSON has no infinity, so a diverged value becomes null.
    private static double? Finite(double value) => double.IsFinite(value) ? value : null;

    private static Table Course(SimulationReport report)
    {
        Table table = Screen.Table("round", "time", "consensus distance", "bytes per worker", "loss", "mean worker loss");
        table.Title(Markup.Escape(report.Plan.Name));
        IReadOnlyList<RoundFigures> rounds = report.Result.Rounds;
        int rows = Math.Min(MaxRows, rounds.Count - 1);
        for (int row = 0; row <= rows; row++)
        {
            RoundFigures figures = rounds[(int)((long)row * (rounds.Count - 1) / rows)];
            table.AddRow(
                $"{figures.Round}",
                $"{Numbers.Show(figures.Time)} s",
                Short(figures.ConsensusDistance),
                Numbers.Bytes(figures.BytesPerWorker),
                Short(figures.Loss),
                Short(figures.WorkerLoss));
        }

        return table;
    }

    private static Table Summary(IReadOnlyList<SimulationReport> reports)
    {
        // They agree from the start if they began with equal parameters.
        int?[] agreements = [.. reports.Select(report => report.Result.RoundsUntil(Together))];
        bool begunApart = agreements.Any(round => round != 0);
        string[] figures = ["topology", "steps per second", "loss", "bytes per worker", "wall time", "variance < 1e-4"];
        if (!begunApart) figures = figures[..^1];
        Table table = Screen.Table("method", figures);
        foreach ((SimulationReport report, int? agreement) in reports.Zip(agreements))
        {
            RoundFigures last = report.Result.Rounds[^1];
            string[] cells =
            [
                report.Plan.Method,
                report.Plan.Topology,
                Numbers.Show(report.Result.StepsPerSecond),
                Short(last.Loss),
                Numbers.Bytes(last.BytesPerWorker),
                $"{Numbers.Show(report.Seconds)} s",
                agreement is { } round ? $"round {round}" : "not reached",
            ];
            table.AddRow(cells[..(figures.Length + 1)]);
        }

        return table;
    }

    // With the same number of decimals, a column is easier to read.
    private static string Short(double value) =>
        value.ToString(Math.Abs(value) is >= 0.01 and < 1000 ? "0.000" : "G4", CultureInfo.InvariantCulture);
}
