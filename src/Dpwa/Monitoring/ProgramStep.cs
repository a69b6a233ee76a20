using static System.FormattableString;

namespace Dpwa.Monitoring;

/// <summary>A position in the steps that the user's program counts, such as a Trainer's <c>global_step</c>.</summary>
/// <remarks>
/// In the engine, a step is one optimizer step of one worker, and a step of the program may consist of several. So a line for users
/// calls the engine's steps <i>updates</i>, and takes any step number from here.
/// </remarks>
/// <param name="Number">The steps that are done.</param>
/// <param name="Total">The length of the run; 0 if it is not known.</param>
internal readonly record struct ProgramStep(long Number, long Total)
{
    /// <summary>Keeps a rounding error from putting the run just before the step that it has reached.</summary>
    private const double Tolerance = 1e-6;

    /// <summary>Returns the position at a progress from 0 to 1.</summary>
    public static ProgramStep At(double progress, long total) => new((long)(progress * total + Tolerance), total);

    /// <summary>Returns a phrase such as "step 336 of 800".</summary>
    public override string ToString() => Total > 0 ? Invariant($"step {Number:N0} of {Total:N0}") : Invariant($"step {Number:N0}");
}
