using System.Text.Json;

namespace Dpwa.Monitoring;

/// <summary>The names of outcomes in the attributes of metrics: words with underscores.</summary>
internal static class OutcomeNames
{
    /// <summary>The names, in the order of <see cref="UpdateOutcome"/>.</summary>
    public static IReadOnlyList<string> All { get; } =
        [.. Enum.GetNames<UpdateOutcome>().Select(JsonNamingPolicy.SnakeCaseLower.ConvertName)];

    public static string Of(UpdateOutcome outcome) => All[(int)outcome];
}
