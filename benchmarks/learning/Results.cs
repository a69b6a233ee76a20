using System.Globalization;

namespace Dpwa.Benchmarks.Learning;

/// <summary>The outcomes of all trials so far, in a CSV file with one line for each.</summary>
internal sealed class Results(string path)
{
    private const string Figures = "steps,seconds,accuracy,worst steps,worst seconds,worst accuracy";

    private readonly ResultFile _file = new(path, $"{Trial.Columns},{Figures}");

    public Outcome? Find(Trial trial) =>
        _file.Find(trial.ToString())?.Split(',') is { } cells ? new(Parse(cells[..3]), Parse(cells[3..])) : null;

    public void Add(Trial trial, Outcome outcome) => _file.Set(trial.ToString(), $"{Format(outcome.Merged)},{Format(outcome.Worst)}");

    private static string Format(Learned? learned) => learned is null
        ? ",,"
        : string.Create(CultureInfo.InvariantCulture, $"{learned.Steps},{learned.Seconds:0.##},{learned.Accuracy:0.####}");

    private static Learned? Parse(string[] cells) => cells[0].Length == 0
        ? null
        : new(
            int.Parse(cells[0], CultureInfo.InvariantCulture),
            double.Parse(cells[1], CultureInfo.InvariantCulture),
            double.Parse(cells[2], CultureInfo.InvariantCulture));
}
