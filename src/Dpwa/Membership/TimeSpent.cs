namespace Dpwa.Membership;

/// <summary>How a worker has spent the time in its training loop.</summary>
/// <param name="Total">The time from the start of its first step to the end of its last one, without any restart.</param>
/// <param name="Exchanges">The part that it has spent inside Dpwa's calls, which the program alone would not need.</param>
/// <param name="Pauses">The part by which single steps have taken far longer than usual, as for an evaluation or a compilation.</param>
/// <param name="Steps">The steps in the <see cref="Computation"/>. A lost worker may have taken more than it has reported here.</param>
internal readonly record struct TimeSpent(TimeSpan Total, TimeSpan Exchanges = default, TimeSpan Pauses = default, long Steps = 0)
{
    /// <summary>The time of the program's ordinary steps, which the workers share among them.</summary>
    public TimeSpan Computation => Total - Exchanges - Pauses;

    public static TimeSpent operator +(TimeSpent left, TimeSpent right) =>
        new(left.Total + right.Total, left.Exchanges + right.Exchanges, left.Pauses + right.Pauses, left.Steps + right.Steps);
}
