using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>The result of <c>dpwa run --estimate --json</c>. Unknown values are null.</summary>
internal static class EstimateJson
{
    public static JsonObject Of(TrialEstimate estimate)
    {
        TrialReport trial = estimate.Trial;
        return new JsonObject
        {
            ["verdict"] = Verdict.Of(estimate),
            ["workers"] = trial.Workers,
            ["stepSeconds"] = estimate.StepSeconds,
            ["trainedWeights"] = trial.Weights,
            ["modelBytes"] = trial.ModelBytes,
            ["method"] = trial.Method,
            ["lrFactor"] = trial.LrFactor,
            ["maxLrFactor"] = trial.MaxLrFactor,
            ["cautiousLrFactor"] = trial.CautiousLrFactor,
            ["accumulation"] = trial.Accumulation > 0 ? trial.Accumulation : null,
            ["recipeAccumulation"] = trial.RecipeAccumulation > 0 ? trial.RecipeAccumulation : null,
            ["stepsPerWorker"] = trial.StepsPerWorker,
            ["resumes"] = trial.Resumes,
            ["seconds"] = estimate.Seconds,
            ["hostBytes"] = estimate.HostBytes,
            ["links"] = Json.Array(estimate.Links.Select(link => Of(link, PayOff.ForLink(estimate, link)))),
            ["recipe"] = Json.Array(PayOff.ForRecipe(trial).Select(Of)),
        };
    }

    private static JsonObject Of(LinkTraffic link, PayOffRow? row) => new()
    {
        ["megabits"] = link.Megabits,
        ["transferTime"] = link.TransferTime,
        ["bytesPerSecond"] = link.BytesPerSecond,
        ["bytesPerHour"] = link.BytesPerHour,
        ["bytesOfRun"] = link.BytesOfRun,
        ["row"] = row is null ? null : Of(row),
    };

    private static JsonObject Of(PayOffRow row) => new() { ["case"] = row.Case, ["expect"] = row.Expect };
}
