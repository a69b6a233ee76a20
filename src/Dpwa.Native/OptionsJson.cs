using System.Text.Json.Nodes;
using Dpwa.Configuration.Launchers;

namespace Dpwa.Native;

/// <summary>Describes the options in the environment in JSON, for <c>dpwa_environment_options</c>.</summary>
internal static class OptionsJson
{
    public static string Of(EnvironmentOptions options) => new JsonObject
    {
        ["ddp_ranks"] = options.DdpRanks,
        ["divide_data"] = options.DivideData,
        ["divide_accumulation"] = options.DivideAccumulation,
        ["scale_lr"] = options.ScaleLearningRate,
        ["include"] = Of(options.Include),
        ["exclude"] = Of(options.Exclude),
        ["include_frozen"] = options.IncludeFrozen,
    }.ToJsonString();

    private static JsonArray? Of(string[]? patterns) =>
        patterns is null ? null : new JsonArray([.. patterns.Select(pattern => JsonValue.Create(pattern))]);
}
