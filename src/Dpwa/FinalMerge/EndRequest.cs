namespace Dpwa.FinalMerge;

/// <summary>How a worker ends its part of a run.</summary>
/// <param name="Wait">How long it waits for workers that still train; null for no limit.</param>
/// <param name="IsLeaving">true if it has been told to shut down. It then leaves after the wait, instead of ending the run for all.</param>
/// <param name="WantsModel">Whether it downloads the final model even if it could keep its own weights.</param>
/// <param name="IsNonIid">Whether the workers' data differ, so that their models do too.</param>
/// <param name="Step">The duration of its steps.</param>
/// <param name="Loss">The mean loss of the last steps, for the summary.</param>
internal sealed record EndRequest(
    TimeSpan? Wait, bool IsLeaving = false, bool WantsModel = false, bool IsNonIid = false, TimeSpan Step = default, double? Loss = null)
{
    /// <summary>How long a peer may take after the training, for its last step or for a save. It may be evaluating the model.</summary>
    public static readonly TimeSpan TimeToEnd = TimeSpan.FromMinutes(10);

    public static readonly TimeSpan LongestWait = TimeSpan.FromDays(10);

    /// <summary>The mean factor of its learning rate, for the summary; null unless that has followed the slope of the loss.</summary>
    public double? MeanFactor { get; init; }
}
