using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Schema;
using Spectre.Console;

namespace Dpwa.Cli.Relaying;

/// <summary>Shows the list of a relay's runs.</summary>
internal static class CatalogTable
{
    private static readonly Style Dimmed = new(decoration: Decoration.Dim);

    public static void Print(RunList list, WorkerAddress relay)
    {
        if (list.Runs.Count == 0)
            Console.Out.WriteLine($"The relay at {relay} has no runs. Start one with 'dpwa run --join'.");
        else
            Screen.Create().Write(Build(list));

        if (!list.KeepsModels)
            Console.Out.WriteLine("It keeps no models, because it was started without --keep.");
        if (list.Runs.Any(run => run.State == RunState.OnlyWeights))
            Console.Out.WriteLine("A run with only weights cannot be continued, but 'dpwa pull' gets them.");
        if (list.Runs.Any(run => run.State == RunState.Unreadable))
            Console.Out.WriteLine("To learn why a run is unreadable, try 'dpwa pull', and see the relay's log.");
    }

    public static JsonArray ToJson(RunList list) => Json.Array(list.Runs.Select(run => new JsonObject
    {
        ["name"] = run.Name,
        ["state"] = NameOf(run.State),
        ["workers"] = run.Workers,
        ["progress"] = run.HasProgress ? run.Progress : null,
        ["step"] = run.HasProgramStep ? run.ProgramStep : null,
        ["updates"] = run.HasSteps ? run.Steps : null,
        ["bytes"] = run.Bytes,
        ["ageSeconds"] = run.HasAgeSeconds ? run.AgeSeconds : null,
    }));

    private static Table Build(RunList list)
    {
        Table table = new Table().Border(TableBorder.None);
        foreach (string header in (string[])["run", "state"])
            table.AddColumn(Column(header, Justify.Left));
        foreach (string header in (string[])["workers", "progress", "step", "size", "weights"])
            table.AddColumn(Column(header, Justify.Right));
        foreach (RunListing run in list.Runs)
        {
            table.AddRow(
                run.Name is "" ? new Text("(no name)", Dimmed) : new Text(run.Name),
                new Text(NameOf(run.State), StyleOf(run.State)),
                new Text(run.Workers > 0 ? $"{run.Workers}" : Numbers.Unknown),
                new Text(run.HasProgress ? $"{Math.Floor(100 * run.Progress)} %" : Numbers.Unknown),
                new Text(StepOf(run)),
                new Text(run.HasAgeSeconds ? Numbers.Bytes(run.Bytes) : Numbers.Unknown),
                new Text(run.HasAgeSeconds ? Age(run.AgeSeconds) : Numbers.Unknown));
        }

        return table;
    }

    /// <summary>The relay knows the program's step only if the program has declared the length of the run.</summary>
    private static string StepOf(RunListing run)
    {
        if (run.HasProgramStep) return Numbers.Count(run.ProgramStep);
        return run.HasSteps ? $"{Numbers.Count(run.Steps)} updates" : Numbers.Unknown;
    }

    private static TableColumn Column(string header, Justify alignment) =>
        new(new Text(header, Dimmed)) { Alignment = alignment, Padding = new Padding(0, 0, 2, 0) };

    public static string NameOf(RunState state) => state switch
    {
        RunState.Paused => "paused",
        RunState.Training => "training",
        RunState.Complete => "complete",
        RunState.Stopped => "ended early",
        RunState.OnlyWeights => "only weights",
        RunState.Unreadable => "unreadable",
        _ => "unknown",
    };

    private static Style StyleOf(RunState state) => state switch
    {
        RunState.Training => new Style(Color.Green),
        RunState.OnlyWeights => new Style(Color.Yellow),
        RunState.Unreadable => new Style(Color.Red),
        _ => Style.Plain,
    };

    /// <summary><c>12 s ago</c>, <c>5 min ago</c>, <c>3 h ago</c>, <c>40 days ago</c>.</summary>
    private static string Age(long seconds)
    {
        const int minute = 60;
        const int hour = 60 * minute;
        const int day = 24 * hour;
        return seconds switch
        {
            < 2 * minute => $"{seconds} s ago",
            < 2 * hour => $"{seconds / minute} min ago",
            < 2 * day => $"{seconds / hour} h ago",
            _ => $"{seconds / day} days ago",
        };
    }
}
