using System.Text.Json;
using Dpwa.Cli.Estimate;
using Dpwa.Cli.Output;
using Dpwa.Cli.Tests.Support;
using Dpwa.Hosting;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Estimate;

public sealed class EstimateTextTests
{
    private static readonly Prices Rented = new(PerHour: 0.40, PerGigabyte: 0.01);

    private static readonly TrialReport Lora = new()
    {
        UpdateSeconds = 0.42,
        StartUpSeconds = 55,
        Evaluations = new(Count: 12, Seconds: 25),
        Workers = 4,
        Weights = 40_000_000,
        ModelBytes = 160_000_000,
        Method = "sparse",
        BytesPerUpdate = 820_000,
        Steps = 6000,
        UpdatesPerWorker = 6000,
        Accumulation = 2,
        RecipeAccumulation = 8,
        RecipeStepsPerUpdate = 1,
        Optimizer = OptimizerKind.Adam,
        LrFactor = 1,
        CautiousLrFactor = 1,
    };

    private static readonly Dictionary<string, TrialReport> Trials = new()
    {
        ["lora"] = Lora,
        ["short"] = Lora with
        {
            UpdateSeconds = 1.5,
            Weights = 1_200_000_000,
            ModelBytes = 2_400_000_000,
            BytesPerUpdate = 11_000_000,
            MaxUpload = 50,
            Resumes = true,
            Evaluations = null,
            Steps = 600,
            UpdatesPerWorker = 150,
            Accumulation = 1,
            RecipeAccumulation = 1,
            RecipeStepsPerUpdate = 4,
            LrFactor = 2,
            MaxLrFactor = 5,
        },
        ["two-calls"] = new()
        {
            UpdateSeconds = 0.004,
            Workers = 2,
            Weights = 21_840,
            ModelBytes = 87_360,
            Method = "dpwa",
            BytesPerUpdate = 87_360,
            LrFactor = 1,
        },
    };

    [Theory]
    [InlineData("lora")]
    [InlineData("short")]
    [InlineData("two-calls")]
    public void The_estimate_fits_into_80_columns(string name)
    {
        string text = TextOf(Trials[name], name == "short" ? new Prices() : Rented);

        Snapshot.Matches($"estimate-{name}", text);
        Assert.All(text.Split('\n'), line => Assert.InRange(line.Length, 0, 80));
    }

    [Fact]
    public void The_estimate_is_available_as_json() => Snapshot.Matches(
        "json-estimate", EstimateJson.Of(EstimatesOf(Lora), Rented).ToJsonString(new JsonSerializerOptions { WriteIndented = true }));

    [Fact]
    public void The_expected_losses_are_those_of_the_guide() => Assert.All(ExpectedLoss.Rows, row =>
    {
        string withMany = row.WithMany is { } percent ? $"{percent} %" : "not measured";
        Assert.Contains($"| {row.Recipe} | {row.WithFew} % | {withMany} |", Guide());
    });

    [Fact]
    public void The_guide_shows_the_output_as_it_is() => Assert.Contains(TextOf(Lora, Rented).Split("\n\nYour program")[0], Guide());

    [Fact]
    public void The_verdict_promises_a_gain_only_if_the_link_the_time_and_the_recipe_allow_it()
    {
        (TrialReport Trial, string Start)[] cases =
        [
            (Lora with { MaxUpload = 24 }, "Yes, with an upload of 24 Mbit/s"),
            (Lora with { MaxUpload = 20 }, "Probably not, because the link"),
            (Lora with { MaxUpload = 2 }, "No, because the link"),
            (Lora with { Method = "ad-psgd" }, "Probably not, because the link"),
            (Lora with { Evaluations = new(Count: 600, Seconds: 60) }, "No, because most of the time"),
            (Lora with { UpdatesPerWorker = 150, Evaluations = null }, "Probably not, because the recipe"),
            (Lora with { UpdatesPerWorker = 150, Evaluations = null, MaxLrFactor = 5 }, "Maybe"),
            (Lora with { UpdatesPerWorker = null }, "Maybe"),
            (Lora with { Optimizer = OptimizerKind.Sgd }, "Maybe"),
            (Lora with { Optimizer = OptimizerKind.None }, "Maybe"),
            (Lora with { HasOwnData = true }, "Maybe"),
            (Lora with { Workers = 9 }, "Maybe"),
        ];

        Assert.All(cases, one => Assert.StartsWith(one.Start, Verdict.Of(EstimatesOf(one.Trial)[0])));
    }

    [Theory]
    [InlineData(2, 1, 1, 6)]
    [InlineData(2, 1, 2, 6)]
    [InlineData(3, 1, 3, 6)]
    [InlineData(3, 2, 8, 3)]
    [InlineData(4, 16, 16, 6)]
    [InlineData(8, 1, 4, 6)]
    [InlineData(8, 1, 2, 10)]
    public void AdamW_gets_a_verdict_for_its_workers_with_any_accumulation(int workers, int own, int ofRecipe, int percent)
    {
        string text = TextOf(Lora with { Workers = workers, Accumulation = own, RecipeAccumulation = ofRecipe }, Rented);

        Assert.Contains("  Yes, with", text);
        Assert.Contains($"With {workers} workers, expect a loss up to {percent} % higher", text);
        Assert.DoesNotContain("four", text);
    }

    [Fact]
    public void Evaluations_are_said_to_be_left_out_only_if_their_number_is_unknown()
    {
        Assert.Contains("out evaluations", Unwrapped(Lora with { Evaluations = null }));
        Assert.DoesNotContain("evaluation", Unwrapped(Lora with { Evaluations = new(Count: 0, Seconds: 0) }));

        static string Unwrapped(TrialReport trial) => TextOf(trial, Rented).Replace('\n', ' ');
    }

    [Fact]
    public void Each_machine_and_each_gigabyte_has_its_price()
    {
        Assert.Equal(2.4, Rented.Of(machines: 4, seconds: 5400)!.Value, tolerance: 1e-9);
        Assert.Equal(0.05, Rented.Of(new RunTraffic(Machines: 2e9, Relay: 3e9))!.Value, tolerance: 1e-9);
        Assert.Null(new Prices(PerHour: 1).Of(new RunTraffic(Machines: 2e9, Relay: 3e9)));
    }

    private static TrialEstimate[] EstimatesOf(TrialReport trial)
    {
        PlannedRoute[] routes = trial.Method == GossipMethods.Pull ? [PlannedRoute.Direct] : PlannedRun.WithRelay;
        return [.. routes.Select(route => new TrialEstimate(trial, route))];
    }

    private static string TextOf(TrialReport trial, Prices prices) =>
        new EstimateText(EstimatesOf(trial), prices, new Ansi(isOn: false)).ToString();

    private static string Guide() => Repository.Read("docs/guides/will-it-pay-off.md");
}
