namespace Dpwa.Monitoring;

/// <summary>The names of outcomes in the attributes of metrics and activities: words with underscores.</summary>
internal static class OutcomeNames
{
    /// <summary>The names, in the order of <see cref="UpdateOutcome"/>.</summary>
    public static IReadOnlyList<string> All { get; } = [.. Enum.GetValues<UpdateOutcome>().Select(Of)];

    public static string Of(UpdateOutcome outcome) => outcome switch
    {
        UpdateOutcome.Averaged => "averaged",
        UpdateOutcome.Skipped => "skipped",
        UpdateOutcome.NoPeer => "no_peer",
        UpdateOutcome.TimedOut => "timed_out",
        UpdateOutcome.InProgress => "in_progress",
        UpdateOutcome.Unreachable => "unreachable",
        _ => "rejected",
    };
}
