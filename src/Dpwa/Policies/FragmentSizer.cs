using Dpwa.Codecs;

namespace Dpwa.Policies;

/// <summary>
/// Decides how much of the model an exchange covers: as much as crosses in half a step. A correction that arrives several steps late does
/// harm, because training has already removed most of the noise that it corrects (as in Streaming DiLoCo, arXiv 2501.18512).
/// </summary>
internal sealed class FragmentSizer(DpwaOptions options, ParameterLayout layout, StepTimer steps)
{
    /// <summary>The number of exchanges, with different peers, that a worker keeps under way to fill its link.</summary>
    public const int Overlapping = 3;

    /// <summary>The number that it is in at most. It accepts one more than it asks for, so that a free worker finds a peer.</summary>
    public const int MaxOverlapping = Overlapping + 1;

    /// <summary>The size in bytes up to which a model is tried whole on an unknown link. A larger one begins with one block.</summary>
    private const int SmallModel = 64 * 1024;

    /// <summary>The number of links after which the next one is taken to be like the last: in a large cluster, most are new.</summary>
    private const int ManyLinks = 8;

    /// <summary>An exchange leaves its link idle for two round trips, so a fragment that lasts 18 uses 90 % of it.</summary>
    private const int RoundTrips = 18;

    /// <summary>
    /// The limits of a fragment that is made longer for its round trips. Beyond them, the delay costs more than the full link brings.
    /// </summary>
    private const double MaxSteps = 2, MaxShare = 1.0 / 8;

    /// <summary>A shorter transfer takes as long as the scheduler likes, whatever its size.</summary>
    private static readonly TimeSpan MinTime = TimeSpan.FromMilliseconds(10);

    private readonly int _firstBytes = layout.Range(withOptimizerState: false).Length <= SmallModel ? SmallModel : layout.Grid.Size;
    private readonly long _rawBytes = layout.Range(withOptimizerState: false).Length;
    private readonly long _quantizedBytes = QuantizedLayout.Of(layout).BytesOf(layout.Range(withOptimizerState: false));
    private LinkSpeed _last;
    private int _links;

    /// <summary>The budget of every exchange in tests; otherwise, null.</summary>
    public uint? FixedBudget { get; set; }

    /// <summary>The time after which an exchange no longer keeps this worker from another one; null if it always does.</summary>
    public TimeSpan? Overdue => options.Policies.Fragments && steps.Step > TimeSpan.Zero ? Max(steps.Step, 5 * MinTime) : null;

    /// <summary>Returns the pause before a step's exchange is tried again; null if the step is over by now.</summary>
    public TimeSpan? RetryPause(TimeSpan sinceStep) => sinceStep < steps.Step ? Max(steps.Step / 8, MinTime / 2) : null;

    /// <summary>Returns the speed to expect of a link.</summary>
    public LinkSpeed Expected(in LinkSpeed link) => link.IsKnown ? link : _last with { IsDistant = link.IsDistant };

    /// <summary>Returns the bytes that may cross a link in each direction; 0 for no limit.</summary>
    /// <param name="link">The measured speed of the link.</param>
    /// <param name="isQuantized">The codec.</param>
    /// <param name="roundTrip">Its round-trip time. A fragment lasts at least as long, and longer if steps allow it.</param>
    /// <param name="peerStep">The duration of the peer's steps, if it is known.</param>
    /// <param name="sharers">The number of exchanges that share the link. They fill each other's pauses, so each may be shorter.</param>
    public uint Budget(in LinkSpeed link, bool isQuantized, TimeSpan roundTrip, TimeSpan? peerStep, int sharers)
    {
        if (!options.Policies.Fragments || FixedBudget is not null)
            return FixedBudget ?? 0;
        TimeSpan step = steps.Step > TimeSpan.Zero ? steps.Step : options.Timeout / 10;
        step = Min(step, peerStep ?? step);
        TimeSpan usual = Max(Max(step / 2 / sharers, MinTime), roundTrip);
        TimeSpan longer = Min(RoundTrips * roundTrip, MaxSteps * step) / sharers;
        double rate = Expected(link).RateOf(isQuantized), model = isQuantized ? _quantizedBytes : _rawBytes;
        double bytes = Math.Max(rate * usual.TotalSeconds, Math.Min(rate * longer.TotalSeconds, MaxShare * model));
        bytes = Math.Min(bytes, rate * options.DeadlineFor(0).TotalSeconds / 8);
        if (!link.IsKnown && _links < ManyLinks)
            bytes = _last.IsKnown ? Math.Min(bytes, _firstBytes) : _firstBytes;
        return (uint)Math.Clamp(bytes, 1, uint.MaxValue);
    }

    /// <summary>Notes a transfer; see <see cref="LinkSpeed.After"/>.</summary>
    public void Measured(ref LinkSpeed link, long bytes, TimeSpan duration, TimeSpan roundTrip, bool isQuantized)
    {
        // A new link continues the probes of the last one, which would otherwise never come in a large cluster.
        if (!link.IsKnown)
            link = ++_links > ManyLinks ? Expected(link) : link;
        _last = link = link.After(bytes, duration, roundTrip, isQuantized);
    }

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;
}
