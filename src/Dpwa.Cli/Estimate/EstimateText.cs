using System.Text.RegularExpressions;
using Dpwa.Cli.Output;
using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>Formats the result of <c>dpwa run --estimate</c> for 80 columns.</summary>
internal sealed partial class EstimateText(TrialEstimate estimate, Ansi ansi)
{
    private const int Width = 80;
    private const int LabelWidth = 16;
    private const int CellWidth = 13;
    private const string Indent = "  ";

    private readonly TrialReport _trial = estimate.Trial;

    public override string ToString()
    {
        string[][] sections = [[.. Opening()], [.. Plan()], [.. Traffic()], [.. Links()], [.. Recipe()], [.. Closing()]];
        return string.Join("\n\n", sections.Select(lines => string.Join('\n', lines)));
    }

    private IEnumerable<string> Opening()
    {
        yield return Heading("Will it pay off?");
        yield return Wrap(Verdict.Of(estimate), Indent);
    }

    private IEnumerable<string> Plan()
    {
        yield return Heading($"Estimate for {_trial.Workers} machines like this one");
        if (_trial.Resumes) yield return Field("Checkpoint", "resumed, so the run keeps its accumulation");
        yield return Field("Step", Duration(estimate.StepSeconds) + DescribeAccumulation());
        yield return Field("Trained weights", Count(_trial.Weights));
        yield return Field("Method", _trial.Method);
        yield return Field("Learning rate", DescribeFactor());
        yield return Field("Length", estimate.Seconds is { } seconds
            ? $"{_trial.StepsPerWorker:N0} steps per worker, about {Duration(seconds)}"
            : "unknown, because the program does not declare it");
        yield return Field("Host memory", estimate.HostBytes is { } bytes
            ? $"about {Size(bytes)} more per worker"
            : "several copies of the weights per worker");
    }

    private string DescribeFactor()
    {
        if (_trial.MaxLrFactor is { } max) return $"× {_trial.LrFactor:0.##} to {max:0.##}, by the slope of the loss";
        if (_trial is { HasOwnData: true, LrFactor: 1, Optimizer: not OptimizerKind.None }) return "weighted by the sizes of the data sets";
        return _trial.LrFactor == 1 ? "unchanged" : $"× {_trial.LrFactor:0.##}";
    }

    private string DescribeAccumulation()
    {
        if (_trial.Accumulation == _trial.RecipeAccumulation) return "";
        return $", with an accumulation of {_trial.Accumulation} instead of {_trial.RecipeAccumulation}";
    }

    private IEnumerable<string> Traffic()
    {
        yield return Heading(estimate.IsSparse ? "Upload of each worker" : "Upload of each worker, at most");
        yield return ansi.Colour(Row("Link", "T", "Mbit/s used", "per hour", "whole run"), Ansi.Dim);
        foreach (LinkTraffic link in estimate.Links)
        {
            string megabits = link.BytesPerSecond is { } rate ? Rounded(8 * rate / 1e6) : Numbers.Unknown;
            yield return Row(
                NameOf(link), Rounded(link.TransferTime), megabits, Numbers.Bytes(link.BytesPerHour), Numbers.Bytes(link.BytesOfRun));
        }

        yield return ansi.Colour($"{Indent}T is the number of steps that it takes to upload the weights once.", Ansi.Dim);
    }

    private IEnumerable<string> Links()
    {
        yield return Heading("Is the link fast enough?");
        if (_trial.Workers != 4) yield return Wrap($"We have measured this with four workers, and you plan {_trial.Workers}.", Indent);
        foreach (IGrouping<PayOffRow?, LinkTraffic> links in estimate.Links.GroupBy(link => PayOff.ForLink(estimate, link)))
        {
            if (links.Key is not { } row)
            {
                yield return Wrap($"The guide's table applies only to sparse gossip, not to {_trial.Method}.", Indent);
                continue;
            }

            string rates = Screen.Names([.. links.Select(link => $"{link.Megabits:#,0.###}")]);
            yield return Answer($"At {rates} Mbit/s:", row.Expect);
        }
    }

    private IEnumerable<string> Recipe()
    {
        yield return Heading("Does the recipe suit several workers?");
        PayOffRow[] rows = [.. PayOff.ForRecipe(_trial)];
        if (rows.Length == 0) yield return Wrap("None of the guide's measured recipes is like this one.", Indent);
        foreach (PayOffRow row in rows)
        {
            // Without the heading of its column, a cell needs its noun.
            string loss = row.Expect.Replace("It is", "After the same samples, the loss is", StringComparison.Ordinal);
            string factor = row == PayOff.CautiousRate ? DescribeCautiousFactor() : "";
            string question = row.Condition ?? $"Your recipe{row.Case["It".Length..].TrimEnd('.')}";
            yield return Answer($"{question}:", loss + factor);
        }
    }

    private string DescribeCautiousFactor() => _trial.CautiousLrFactor is { } factor && factor != _trial.LrFactor
        ? $" Pass --lr-factor {factor:0.##}."
        : "";

    private IEnumerable<string> Closing()
    {
        const string source = "These answers compare four workers with one process, and were measured with small models. "
            + "See docs/guides/will-it-pay-off.md.";
        yield return ansi.Colour(Wrap(source, indent: ""), Ansi.Dim);
    }

    private string Heading(string text) => ansi.Colour(text, Ansi.Bold);

    private string Field(string label, string value) => $"{Indent}{ansi.Colour(label.PadRight(LabelWidth), Ansi.Dim)}  {value}";

    private string NameOf(LinkTraffic link) =>
        link.Megabits == _trial.MaxUpload ? $"{link.Megabits:#,0.###} (your limit)" : $"{link.Megabits:N0} Mbit/s";

    private static string Row(string label, params string[] cells) =>
        Indent + label.PadRight(LabelWidth) + string.Concat(cells.Select(cell => cell.PadLeft(CellWidth)));

    private static string Answer(string question, string answer) => $"{Wrap(question, Indent)}\n{Wrap(answer, Indent + Indent)}";

    private static string Wrap(string text, string indent)
    {
        List<string> rows = WordWrap.Fill(LineBreak().Split(text), Width - indent.Length);
        return string.Join('\n', rows.Select(row => indent + row));
    }

    private static string Rounded(double number) => number switch
    {
        >= 10 => $"{number:N0}",
        >= 1 => $"{number:0.0}",
        >= 0.01 => $"{number:0.00}",
        _ => "< 0.01",
    };

    private static string Size(double bytes) => bytes is >= 1e7 and < 1e9 ? $"{bytes / 1e6:0} MB" : Numbers.Bytes(bytes);

    private static string Count(long count) => count switch
    {
        >= 1_000_000_000 => $"{count / 1e9:0.#} billion",
        >= 1_000_000 => $"{count / 1e6:0.#} million",
        _ => $"{count:N0}",
    };

    private static string Duration(double seconds) => seconds switch
    {
        < 1 => $"{Rounded(1000 * seconds)} ms",
        < 120 => $"{Rounded(seconds)} s",
        < 7200 => $"{seconds / 60:0} min",
        _ => $"{Rounded(seconds / 3600)} h",
    };

    // Any space, except between an option and its value, and before a percent sign.
    [GeneratedRegex(@"(?<!--\S+) (?!%)")]
    private static partial Regex LineBreak();
}
