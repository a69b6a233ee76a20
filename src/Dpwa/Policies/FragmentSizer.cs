using Dpwa.Codecs;

namespace Dpwa.Policies;

/// <summary>
/// Sizes fragments so that one transfer takes about half a training step. A correction that arrives several steps late is
/// harmful, because training has already removed most of the noise that it corrects (see Streaming DiLoCo, arXiv
/// 2501.18512).
/// </summary>
internal sealed class FragmentSizer(DpwaOptions options, ParameterLayout layout, StepTimer steps)
{
    /// <summary>The number of exchanges, with different peers, that a worker keeps in progress to fill its link.</summary>
    public const int Overlapping = 3;

    /// <summary>
    /// The maximum number of concurrent exchanges. A worker accepts one more than it starts, so that an idle worker finds a
    /// peer.
    /// </summary>
    public const int MaxOverlapping = Overlapping + 1;

    /// <summary>A model up to this size in bytes is sent whole on an unmeasured link. A larger model starts with one block.</summary>
    private const int SmallModel = 64 * 1024;

    /// <summary>
    /// After this many links, a new link is assumed to be as fast as the last one. In a large cluster, most links are new.
    /// </summary>
    private const int ManyLinks = 8;

    /// <summary>
    /// The target duration of a fragment in round trips. An exchange idles for two, so 18 gives 90 % link utilization.
    /// </summary>
    private const int RoundTrips = 18;

    /// <summary>
    /// The limits, in steps and as a fraction of the model, for a fragment that is enlarged because of latency. Beyond
    /// them, staleness costs more than utilization gains.
    /// </summary>
    private const double MaxSteps = 2, MaxShare = 1.0 / 8;

    /// <summary>The minimum duration of a transfer. Below this, thread scheduling dominates the time, whatever the size.</summary>
    private static readonly TimeSpan MinTime = TimeSpan.FromMilliseconds(10);

    private readonly int _firstBytes = layout.PayloadLength <= SmallModel ? SmallModel : layout.Grid.Size;
    private readonly long _rawBytes = layout.PayloadLength;
    private readonly long _quantizedBytes = QuantizedLayout.Of(layout).BytesOf(layout.Whole);
    private LinkSpeed _last;
    private int _links;

    /// <summary>The budget of every exchange in tests; otherwise, null.</summary>
    public uint? FixedBudget { get; set; }

    /// <summary>The time after which a running exchange no longer blocks new ones, or null if it always does.</summary>
    public TimeSpan? Overdue => options.Policies.Fragments && steps.Step > TimeSpan.Zero ? Max(steps.Step, 5 * MinTime) : null;

    /// <summary>Returns the pause before a step's exchange is tried again; null if the step is over by now.</summary>
    public TimeSpan? RetryPause(TimeSpan sinceStep) => sinceStep < steps.Step ? Max(steps.Step / 8, MinTime / 2) : null;

    /// <summary>Returns the speed to expect of a link.</summary>
    public LinkSpeed Expected(in LinkSpeed link) => link.IsKnown ? link : _last with { IsDistant = link.IsDistant };

    /// <summary>Returns the maximum number of bytes to send in each direction, or 0 for no limit.</summary>
    /// <param name="link">The measured speed of the link.</param>
    /// <param name="isQuantized">The codec.</param>
    /// <param name="roundTrip">Its round-trip time. A fragment lasts at least as long, and longer if steps allow it.</param>
    /// <param name="peerStep">The duration of the peer's steps, if it is known.</param>
    /// <param name="sharers">
    /// The number of exchanges that share the link. They hide each other's round trips, so each can be shorter.
    /// </param>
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

    /// <summary>Records a transfer; see <see cref="LinkSpeed.After"/>.</summary>
    public void Measured(ref LinkSpeed link, long bytes, TimeSpan duration, TimeSpan roundTrip, bool isQuantized)
    {
        // A new link inherits the last link's transfer count. Otherwise, codec probes would never be due in a large
        // cluster.
        if (!link.IsKnown)
            link = ++_links > ManyLinks ? Expected(link) : link;
        _last = link = link.After(bytes, duration, roundTrip, isQuantized);
    }

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;
}
