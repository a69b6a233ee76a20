using Dpwa;
using Dpwa.Tests.Paths;
using static System.FormattableString;

namespace Runs;

/// <summary>Prints what a classifier learns over long paths, over slow links, and after short outages of the saver.</summary>
internal static class PathTable
{
    private const int Seeds = 5;

    private static readonly PathSetup OneHiccup = new("one hiccup", Ping: 0.04) { Megabits = 1, StepSeconds = 0.2, Hiccups = [25] };
    private static readonly PathSetup ThreeHiccups = OneHiccup with { Name = "three hiccups", Hiccups = [15, 35, 55] };
    private static readonly PolicyOptions Downloads = new() { KeepOldGaps = false };

    private static readonly PathSetup[] Setups =
    [
        .. ((int[])[2, 50, 100, 200]).SelectMany(ping => BothWays(new PathSetup($"{ping} ms", ping / 1000.0))),
        .. BothWays(new PathSetup("all at 0.1 Mbit/s", Ping: 0.002) { Megabits = 0.1 }),
        .. BothWays(new PathSetup("all at 0.3 Mbit/s, 100 ms", Ping: 0.1) { Megabits = 0.3 }),
        .. BothWays(new PathSetup("1 Mbit/s, one at 0.4", Ping: 0.002) { Megabits = 1, MegabitsOfLast = 0.4 }),
        .. BothWays(new PathSetup("one at 0.2 Mbit/s", Ping: 0.002) { MegabitsOfLast = 0.2 }),
        .. BothWays(new PathSetup("one at 0.2 Mbit/s, 100 ms", Ping: 0.1) { MegabitsOfLast = 0.2 }),
        OneHiccup with { Name = "no hiccup", Hiccups = [] },
        OneHiccup,
        OneHiccup with { Name = "one hiccup, download", Policies = Downloads },
        ThreeHiccups,
        ThreeHiccups with { Name = "three hiccups, download", Policies = Downloads },
    ];

    /// <summary>Prints the means over the seeds for all rows whose names contain a text.</summary>
    public static void Print(string folder, string filter)
    {
        var data = new Questions(folder);
        Console.WriteLine("| Network | Accuracy | With rare words | Repeated samples | Time | Final merge |\n|---|--:|--:|--:|--:|--:|");
        foreach (PathSetup setup in Setups.Where(setup => setup.Name.Contains(filter, StringComparison.Ordinal)))
        {
            PathResult[] runs = [.. Enumerable.Range(1, Seeds).Select(seed => new PathRun(setup, data, seed).Run())];
            double spread = (runs.Max(run => run.Accuracy) - runs.Min(run => run.Accuracy)) / 2;
            string[] cells =
            [
                setup.Name,
                Invariant($"{100 * runs.Average(run => run.Accuracy):0.0} ± {100 * spread:0.0} %"),
                Invariant($"{100 * runs.Average(run => run.AccuracyWithRareWords):0.0} %"),
                Invariant($"{100 * runs.Average(run => run.Repeated):0} %"),
                Invariant($"{runs.Average(run => run.Seconds):0} s"),
                Invariant($"{runs.Average(run => run.MergeSeconds):0.0} s"),
            ];
            Console.WriteLine($"| {string.Join(" | ", cells)} |");
        }
    }

    private static PathSetup[] BothWays(PathSetup setup) =>
        [setup with { Name = $"{setup.Name}, relay" }, setup with { Name = $"{setup.Name}, direct", IsRelayed = false }];
}
