using System.Text.Json;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>The result of <c>dpwa run --estimate --json</c>. Unknown values are null.</summary>
internal static class EstimateJson
{
    public static JsonObject Of(IReadOnlyList<TrialEstimate> estimates, Prices prices)
    {
        TrialEstimate first = estimates[0];
        TrialReport trial = first.Trial;
        return new JsonObject
        {
            ["verdict"] = Verdict.Of(first),
            ["loss"] = ExpectedLoss.Describe(trial),
            ["workers"] = trial.Workers,
            ["steps"] = trial.Steps,
            ["stepsPerWorker"] = trial.StepsPerWorker,
            ["stepSeconds"] = trial.StepSeconds,
            ["evaluations"] = trial.Evaluations?.Count,
            ["trainedWeights"] = trial.Weights,
            ["modelBytes"] = trial.ModelBytes,
            ["method"] = trial.Method,
            ["lrFactor"] = trial.LrFactor,
            ["maxLrFactor"] = trial.MaxLrFactor,
            ["cautiousLrFactor"] = trial.CautiousLrFactor,
            ["accumulation"] = trial.Accumulation > 0 ? trial.Accumulation : null,
            ["recipeAccumulation"] = trial.RecipeAccumulation > 0 ? trial.RecipeAccumulation : null,
            ["resumes"] = trial.Resumes,
            ["hostBytes"] = first.HostBytes,
            ["megabits"] = first.Megabits,
            ["transferTime"] = first.TransferTime,
            ["alone"] = new JsonObject
            {
                ["seconds"] = Of(first.TimesAlone),
                ["costOfMachines"] = prices.Of(machines: 1, first.TimesAlone?.Total),
            },
            ["routes"] = Json.Array(estimates.Select(estimate => Of(estimate, prices))),
        };
    }

    private static JsonObject Of(TrialEstimate estimate, Prices prices) => new()
    {
        ["route"] = JsonNamingPolicy.CamelCase.ConvertName(estimate.Route.ToString()),
        ["seconds"] = Of(estimate.Times),
        ["bytes"] = Of(estimate.Traffic),
        ["bytesPerSecond"] = Of(estimate.TrafficPerSecond),
        ["costOfMachines"] = prices.Of(estimate.Trial.Workers, estimate.Times?.Total),
        ["costOfTraffic"] = prices.Of(estimate.Traffic),
    };

    private static JsonObject? Of(RunTimes? times) => times is null ? null : new()
    {
        ["startUp"] = times.StartUp,
        ["firstCopy"] = times.FirstCopy,
        ["training"] = times.Training,
        ["evaluations"] = times.Evaluations,
        ["end"] = times.End,
        ["total"] = times.Total,
    };

    private static JsonObject? Of(RunTraffic? traffic) =>
        traffic is null ? null : new() { ["machines"] = traffic.Machines, ["relay"] = traffic.Relay };
}
