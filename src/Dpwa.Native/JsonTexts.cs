using System.Text.Json;
using System.Text.Json.Nodes;
using Dpwa.Configuration.Launchers;

namespace Dpwa.Native;

/// <summary>Builds the JSON texts that the C interface returns.</summary>
internal static class JsonTexts
{
    /// <summary>Describes the options in the environment, for <c>dpwa_environment_options</c>.</summary>
    public static string Of(EnvironmentOptions options) => new JsonObject
    {
        ["ddp_ranks"] = options.DdpRanks,
        ["divide_data"] = options.DivideData,
        ["divide_accumulation"] = options.DivideAccumulation,
        ["scale_lr"] = options.ScaleLearningRate,
        ["include"] = ArrayOf(options.Include),
        ["exclude"] = ArrayOf(options.Exclude),
        ["include_frozen"] = options.IncludeFrozen,
    }.ToJsonString();

    /// <summary>Describes the result of a final merge, for <c>dpwa_merge_result</c>.</summary>
    public static string Of(MergeResult result) => new JsonObject
    {
        ["merged"] = result.Merged,
        ["missing"] = ArrayOf(result.Missing),
        ["saves"] = result.Saves,
        ["follows"] = result.Follows,
        ["model_id"] = result.ModelId,
        ["has_final_model"] = result.HasFinalModel,
        ["has_stale_averages"] = result.HasStaleAverages,
        ["needs_live_model"] = result.NeedsLiveModel(),
        ["summary"] = Of(result.Summary),
        ["has_missed_end"] = result.HasMissedEnd,
    }.ToJsonString();

    private static JsonObject Of(RunSummary summary) => new()
    {
        ["outcome"] = NameOf(summary.Outcome),
        ["stopped_by"] = summary.StoppedBy,
        ["stop_reason"] = summary.StopReason,
        ["unit"] = summary.Unit,
        ["planned_samples"] = summary.PlannedSamples,
        ["samples_read"] = summary.SamplesRead,
        ["samples_unread"] = summary.SamplesUnread,
        ["why_coverage_is_unknown"] = summary.WhyCoverageIsUnknown,
        ["samples_read_twice"] = summary.SamplesReadTwice,
        ["missing_share"] = summary.MissingShare,
        ["merge_time"] = summary.MergeTime.TotalSeconds,
        ["duration"] = summary.Duration.TotalSeconds,
        ["startup_time"] = summary.StartupTime.TotalSeconds,
        ["throughput_ratio"] = summary.ThroughputRatio,
        ["loss"] = summary.Loss,
        ["lr_factor"] = summary.LearningRateFactor,
        ["workers"] = new JsonArray([.. summary.Workers.Select(Of)]),
        ["saved_by"] = summary.SavedBy,
        ["saved_to"] = summary.SavedTo,
        ["text"] = summary.ToString(),
    };

    private static JsonObject Of(WorkerShare share) => new()
    {
        ["name"] = share.Name,
        ["steps"] = share.Steps,
        ["samples"] = share.Samples,
        ["contribution"] = NameOf(share.Contribution),
        ["missing_steps"] = share.MissingSteps,
        ["bytes_sent"] = share.BytesSent,
        ["host"] = share.Host,
        ["idle_time"] = share.IdleTime.TotalSeconds,
    };

    private static JsonArray? ArrayOf(IEnumerable<string>? texts) =>
        texts is null ? null : new JsonArray([.. texts.Select(text => JsonValue.Create(text))]);

    private static string NameOf<T>(T value)
        where T : struct, Enum => JsonNamingPolicy.SnakeCaseLower.ConvertName(value.ToString());
}
