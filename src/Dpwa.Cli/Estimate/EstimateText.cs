using System.Text.RegularExpressions;
using Dpwa.Cli.Output;
using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>Formats the result of <c>dpwa run --estimate</c> for 80 columns.</summary>
/// <param name="estimates">One estimate for each way in which the machines may connect. Their times are the same.</param>
/// <param name="prices">The prices of the machines and the traffic.</param>
/// <param name="ansi">The colors.</param>
internal sealed partial class EstimateText(IReadOnlyList<TrialEstimate> estimates, Prices prices, Ansi ansi)
{
    private const int Width = 80;
    private const int LabelWidth = 16;
    private const string Indent = "  ";

    private readonly TrialEstimate _estimate = estimates[0];
    private readonly TrialReport _trial = estimates[0].Trial;

    public override string ToString()
    {
        IEnumerable<string>[] sections = [Answer(), new EstimateTable(estimates, prices, ansi).Lines(), Plan(), Assumptions()];
        return string.Join("\n\n", sections.Select(lines => string.Join('\n', lines)));
    }

    private IEnumerable<string> Answer()
    {
        yield return Heading("Will it pay off?");
        yield return Wrap(Verdict.Of(_estimate), Indent);
        yield return Wrap(ExpectedLoss.Describe(_trial), Indent);
    }

    private IEnumerable<string> Plan()
    {
        yield return Heading("Your program");
        yield return Field("Length", DescribeLength());
        yield return Field("Step", $"{EstimateTable.Duration(_trial.StepSeconds!.Value)}; measure again if this machine was busy");
        yield return Field("Trained weights", Count(_trial.Weights));
        yield return Field("Method", _trial.Method + DescribeAccumulation());
        if (_trial.Resumes) yield return Field("Checkpoint", "resumed, but the estimate is for the whole run");
        yield return Field("Learning rate", DescribeFactor());
        yield return Field("Host memory", _estimate.HostBytes is { } bytes
            ? $"about {Size(bytes)} more per worker"
            : "several copies of the weights per worker");
    }

    private string DescribeLength()
    {
        if (_trial.StepsPerWorker is not { } share) return "unknown, because the program does not declare it";
        string perWorker = $"{share:N0} steps per worker";
        return _trial.Steps == share ? perWorker : $"{_trial.Steps:N0} steps, or {perWorker}";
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

    private IEnumerable<string> Assumptions()
    {
        string upload = _trial.MaxUpload is { } limit
            ? $"{limit:#,0.###} Mbit/s"
            : $"{TrialEstimate.UsualUpload:N0} Mbit/s; for a slower link, pass --max-upload";
        string relay = _estimate.HasRelay ? ", a relay that keeps the model," : "";
        string evaluations = _trial.Evaluations is null ? "evaluations, " : "";
        List<string> sentences =
        [
            $"This assumes machines like this one that start together{relay} and uploads of {upload}.",
            $"It leaves out {evaluations}checkpoints and the rest of the program after its training.",
        ];
        if (!_estimate.IsSparse) sentences.Add("The traffic is an upper bound.");
        if (prices == new Prices()) sentences.Add("For the cost, pass --price and --price-per-gb.");
        sentences.Add("See Dpwa's docs/guides/will-it-pay-off.md.");
        yield return ansi.Colour(Wrap(string.Join(' ', sentences), indent: ""), Ansi.Dim);
    }

    private string Heading(string text) => ansi.Colour(text, Ansi.Bold);

    private string Field(string label, string value) => $"{Indent}{ansi.Colour(label.PadRight(LabelWidth), Ansi.Dim)}  {value}";

    private static string Wrap(string text, string indent)
    {
        List<string> rows = WordWrap.Fill(LineBreak().Split(text), Width - indent.Length);
        return string.Join('\n', rows.Select(row => indent + row));
    }

    private static string Size(double bytes) => bytes is >= 1e7 and < 1e9 ? $"{bytes / 1e6:0} MB" : Numbers.Bytes(bytes);

    private static string Count(long count) => count switch
    {
        >= 1_000_000_000 => $"{count / 1e9:0.#} billion",
        >= 1_000_000 => $"{count / 1e6:0.#} million",
        _ => $"{count:N0}",
    };

    // Any space, except between an option and its value, and before a unit.
    [GeneratedRegex(@"(?<!--(?:lr-factor|method)) (?!%|Mbit/s)")]
    private static partial Regex LineBreak();
}
