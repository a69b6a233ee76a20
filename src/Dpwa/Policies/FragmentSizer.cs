using Dpwa.Model;

namespace Dpwa.Policies;

/// <summary>
/// Decides how much of the model an exchange covers, and which part: as much as crosses in half a step. A correction that arrives several
/// steps late does harm, because training has already removed most of the noise that it corrects (as in Streaming DiLoCo, arXiv
/// 2501.18512).
/// </summary>
internal sealed class FragmentSizer(DpwaOptions options, ParameterLayout layout, StepTimer steps)
{
    /// <summary>The bytes with which an unknown link is tried.</summary>
    public const int FirstBytes = 64 * 1024;

    /// <summary>The number of links after which the next one is taken to be like the last: in a large cluster, most are new.</summary>
    private const int ManyLinks = 8;

    /// <summary>A shorter transfer takes as long as the scheduler likes, whatever its size.</summary>
    private static readonly TimeSpan MinTime = TimeSpan.FromMilliseconds(10);

    /// <summary>For each block, the number of the exchange that has covered it last.</summary>
    private readonly long[] _averagedIn = new long[layout.Grid.ModelCount];
    private long _exchanges;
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
    /// <param name="roundTrip">Its round-trip time. A fragment lasts at least as long, or the link would be idle most of the time.</param>
    /// <param name="peerStep">The duration of the peer's steps, if it is known.</param>
    public uint Budget(in LinkSpeed link, bool isQuantized, TimeSpan roundTrip, TimeSpan? peerStep)
    {
        if (!options.Policies.Fragments || FixedBudget is not null)
            return FixedBudget ?? 0;
        TimeSpan step = steps.Step > TimeSpan.Zero ? steps.Step : options.Timeout / 10;
        TimeSpan time = Max(Max(Min(step, peerStep ?? step) / 2, MinTime), roundTrip);
        double bytes = Expected(link).RateOf(isQuantized) * Min(time, options.DeadlineFor(0) / 8).TotalSeconds;
        if (!link.IsKnown && _links < ManyLinks)
            bytes = _last.IsKnown ? Math.Min(bytes, FirstBytes) : FirstBytes;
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

    /// <summary>Returns the run of so many blocks in a window that this worker has not averaged for longest.</summary>
    public ModelRange Oldest(ModelRange window, int blocks)
    {
        if (blocks >= window.Blocks)
            return window;
        (int best, long least, long sum) = (window.FirstBlock, 0, 0);
        for (int first = window.FirstBlock + 1; first + blocks <= window.EndBlock; first++)
        {
            sum += _averagedIn[first + blocks - 1] - _averagedIn[first - 1];
            if (sum < least)
                (best, least) = (first, sum);
        }

        return layout.Range(best, best + blocks);
    }

    /// <summary>Notes that an exchange covers a range.</summary>
    public void Covered(ModelRange range) => Blocks(range).Fill(++_exchanges);

    /// <summary>Lets the next exchanges cover a range again.</summary>
    public void Repeat(ModelRange range) => Blocks(range).Fill(_exchanges - 2L * _averagedIn.Length);

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;

    private Span<long> Blocks(ModelRange range) => _averagedIn.AsSpan(range.FirstBlock..Math.Min(range.EndBlock, _averagedIn.Length));
}
