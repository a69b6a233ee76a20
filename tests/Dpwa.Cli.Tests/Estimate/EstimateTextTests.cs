using System.Text.Json;
using System.Text.RegularExpressions;
using Dpwa.Cli.Estimate;
using Dpwa.Cli.Output;
using Dpwa.Cli.Tests.Support;
using Dpwa.Hosting;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Estimate;

public sealed partial class EstimateTextTests
{
    private static readonly TrialReport Lora = new()
    {
        StepSeconds = 0.42,
        Workers = 4,
        Weights = 40_000_000,
        ModelBytes = 160_000_000,
        Method = "sparse",
        BytesPerStep = 2_450_000,
        StepsPerWorker = 6000,
        Accumulation = 2,
        RecipeAccumulation = 8,
        RecipeStepsPerStep = 1,
        Optimizer = OptimizerKind.Adam,
        LrFactor = 1,
        CautiousLrFactor = 1,
    };

    private static readonly Dictionary<string, TrialReport> Trials = new()
    {
        ["lora"] = Lora,
        ["short"] = Lora with
        {
            StepSeconds = 1.5,
            Weights = 1_200_000_000,
            ModelBytes = 2_400_000_000,
            BytesPerStep = 32_000_000,
            MaxUpload = 50,
            Resumes = true,
            StepsPerWorker = 150,
            Accumulation = 1,
            RecipeAccumulation = 1,
            RecipeStepsPerStep = 4,
            LrFactor = 2,
            MaxLrFactor = 5,
        },
        ["two-calls"] = new()
        {
            StepSeconds = 0.004,
            Workers = 2,
            Weights = 21_840,
            ModelBytes = 87_360,
            Method = "dpwa",
            BytesPerStep = 87_360,
            LrFactor = 1,
        },
    };

    [Theory]
    [InlineData("lora")]
    [InlineData("short")]
    [InlineData("two-calls")]
    public void The_estimate_fits_into_80_columns(string name)
    {
        string text = TextOf(Trials[name]);

        Snapshot.Matches($"estimate-{name}", text);
        Assert.All(text.Split('\n'), line => Assert.InRange(line.Length, 0, 80));
    }

    [Fact]
    public void The_estimate_is_available_as_json() => Snapshot.Matches(
        "json-estimate", EstimateJson.Of(new TrialEstimate(Lora)).ToJsonString(new JsonSerializerOptions { WriteIndented = true }));

    [Fact]
    public void The_rows_are_those_of_the_guide()
    {
        string[][] tables = [.. Guide().Split("\n\n").Where(part => part.StartsWith('|')).Select(table => table.Trim().Split('\n'))];
        IEnumerable<string[]> rows = tables.SelectMany(lines => lines.Skip(2)).Select(CellsOf);

        Assert.Equal(PayOff.All.Select(row => (row.Case, row.Expect)), rows.Select(cells => (cells[0], cells[^1])));
    }

    [Fact]
    public void The_guide_shows_the_output_as_it_is() => Assert.Contains(TextOf(Lora).Split("\n\nIs the link")[0], Guide());

    [Theory]
    [InlineData(1, "up to 1")]
    [InlineData(130, "up to 130")]
    [InlineData(131, "up to 1,000")]
    [InlineData(1001, "above 1,000")]
    public void A_transfer_time_selects_its_row(double transferTime, string row) =>
        Assert.Equal(row, PayOff.ForLink(new TrialEstimate(Lora), new LinkTraffic(20, transferTime, null, null))!.Case);

    [Fact]
    public void The_verdict_promises_a_gain_only_if_both_the_link_and_the_recipe_allow_it()
    {
        TrialReport[] trials =
        [
            Lora with { MaxUpload = 24 },
            Lora with { MaxUpload = 20 },
            Lora with { StepsPerWorker = 150 },
            Lora with { StepsPerWorker = 150, MaxLrFactor = 5 },
            Lora with { StepsPerWorker = null },
            Lora with { Optimizer = OptimizerKind.Sgd },
            Lora with { StepsPerWorker = 150, HasOwnData = true },
            Lora with { Method = "ad-psgd" },
        ];

        IEnumerable<string> firstWords = trials.Select(trial => Verdict.Of(new TrialEstimate(trial)).Split(' ', ',')[0]);

        Assert.Equal(["Yes", "Probably", "Probably", "Maybe", "Maybe", "Maybe", "Maybe", "Unknown"], firstWords);
        Assert.All(trials[1..], trial => Assert.DoesNotContain("twice", TextOf(trial)));
    }

    [Fact]
    public void Sgd_gets_its_own_row() => Assert.Equal(
        ["It uses SGD."], PayOff.ForRecipe(Lora with { Optimizer = OptimizerKind.Sgd }).Select(row => row.Case));

    private static string TextOf(TrialReport trial) => new EstimateText(new TrialEstimate(trial), new Ansi(isOn: false)).ToString();

    private static string Guide() =>
        File.ReadAllText(Path.Combine(Repository.Root, "docs", "guides", "will-it-pay-off.md")).ReplaceLineEndings("\n");

    private static string[] CellsOf(string row) =>
        Link().Replace(row, "$1").Replace("`", "").Trim('|').Split('|', StringSplitOptions.TrimEntries);

    [GeneratedRegex(@"\[([^\]]+)\]\([^)]+\)")]
    private static partial Regex Link();
}
