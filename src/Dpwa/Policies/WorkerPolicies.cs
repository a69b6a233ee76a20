using System.Numerics.Tensors;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Protocol;

namespace Dpwa.Policies;

/// <summary>
/// The policies of one worker, behind one lock. A policy takes measurements and returns a decision: it has no lock, does no
/// I/O and changes no model. Only the two outlier filters are used directly, by the replica while it writes.
/// </summary>
internal sealed class WorkerPolicies
{
    private readonly Lock _lock = new();
    private readonly ExchangePlanner _planner;
    private readonly long _modelBytes;

    /// <summary>
    /// The share of the training thread's window, or of its whole model, that exchanges have covered since the step began.
    /// </summary>
    private double _coveredInStep;
    private int _workers = 2;

    /// <summary>The level of the windows while a device stages them asynchronously; otherwise, null.</summary>
    private ushort? _backgroundLevel;

    public WorkerPolicies(DpwaOptions options, ParameterLayout layout)
    {
        // Pull and push-sum follow their papers, so most policies apply only to swaps.
        bool isSwap = options.Exchange == ExchangeKind.Swap;
        Options = options;
        Outliers = new(options, layout);
        NonIid = new(isSwap && options.Policies.NonIidDetection);
        Isolation = new(isSwap && options.Policies.LoadIsolation);
        Wait = new(options, Steps);
        ModelRange model = layout.Whole;
        FragmentFilter = new(Outliers, model.Blocks);
        Codec = new(options.Codec, model.Length, QuantizedLayout.Of(layout).BytesOf(model), Steps);
        (Fragments, Ages) = (new(options, layout, Steps), new(layout));
        (_planner, _modelBytes) = (new(layout, Ages), model.Length);
        Outer = new(options);
        Copies = new(isSwap && options.Policies.Fragments, layout, Steps);
    }

    public DpwaOptions Options { get; }

    private StepTimer Steps { get; } = new();

    public OutlierFilter Outliers { get; }

    public FragmentFilter FragmentFilter { get; }

    private NonIidDetector NonIid { get; }

    private JumpDetector Jumps { get; } = new();

    private UndoDetector Undo { get; } = new();

    private LoadIsolation Isolation { get; }

    private TrainerWaitPolicy Wait { get; }

    private CodecSelector Codec { get; }

    public FragmentSizer Fragments { get; }

    private BlockAges Ages { get; }

    public CopySizer Copies { get; }

    public OuterGainPolicy Outer { get; }

    private AveragingRate Rate { get; } = new();

    /// <summary>Whether this worker asks for quantized differences on the link that it has used last.</summary>
    private bool Quantizes => Codec.PrefersQuantized(Fragments.Expected(default));

    /// <summary>The number of exchanges that overlap on this worker's link.</summary>
    private int Sharers => Rate.HasSmallFragments ? Math.Min(FragmentSizer.Overlapping, _workers - 1) : 1;

    /// <inheritdoc cref="FragmentSizer.FixedBudget"/>
    public uint? FixedBudget => Fragments.FixedBudget;

    /// <inheritdoc cref="TrainerWaitPolicy.AlwaysWaits"/>
    public bool AlwaysWaits => Wait.AlwaysWaits;

    /// <summary>Whether one of the last steps was suddenly much larger than usual.</summary>
    public bool HasJumped
    {
        get
        {
            lock (_lock)
                return Jumps.HasJumped;
        }
    }

    /// <summary>Whether the data seem to be non-IID.</summary>
    public bool IsNonIid
    {
        get
        {
            lock (_lock)
                return NonIid.IsNonIid;
        }
    }

    /// <summary>
    /// Whether to start more exchanges in this step, because its fragments have not yet covered everything that was
    /// published.
    /// </summary>
    public bool FillsLink
    {
        get
        {
            lock (_lock)
                return Rate.Limit != FragmentLimit.None && _coveredInStep < 1;
        }
    }

    /// <summary>
    /// Whether exchanges may overlap to fill the link. Large fragments would cover the same blocks, and their corrections would overshoot.
    /// </summary>
    public bool Overlaps
    {
        get
        {
            lock (_lock)
                return Rate.HasSmallFragments && FillsLink;
        }
    }

    /// <summary>The mean duration of the last steps; zero before the second.</summary>
    public TimeSpan Step
    {
        get
        {
            lock (_lock)
                return Steps.Step;
        }
    }

    /// <summary>The time after which a running exchange no longer blocks new ones, or null if it always does.</summary>
    public TimeSpan? Overdue
    {
        get
        {
            lock (_lock)
                return Fragments.Overdue;
        }
    }

    /// <summary>The level of the window that the training thread copies in a step.</summary>
    public ushort CopyLevel
    {
        get
        {
            lock (_lock)
                return Copies.Level;
        }
    }

    /// <summary>Returns the current decisions.</summary>
    public PolicyState StateIn(long round)
    {
        lock (_lock)
        {
            return new(
                NonIid.IsNonIid, Wait.NextWait(NonIid.IsNonIid) is not null, Isolation.IsActive(round), Quantizes,
                Rate.StepsPerModel, Rate.Limit, Rate.IsTooRare, Undo.IsUndone, Outer.Gain, _backgroundLevel is not null);
        }
    }

    /// <summary>
    /// Returns the window level for asynchronous staging with buffers of <paramref name="capacity"/> bytes. Returns null if
    /// the training thread must copy instead, because it waits for exchanges.
    /// </summary>
    public ushort? NextBackgroundLevel(long capacity)
    {
        lock (_lock)
        {
            bool needsTrainer = Wait.NextWait(NonIid.IsNonIid) is not null;
            return _backgroundLevel = capacity > 0 && !needsTrainer ? Copies.BackgroundLevel(capacity) : null;
        }
    }

    /// <summary>
    /// Returns true if the final merge should send differences on a link. A fixed budget stands for a slow link in tests.
    /// </summary>
    public bool PrefersDifferencesInMerge(in LinkSpeed link)
    {
        lock (_lock)
        {
            return Codec.PrefersDifferencesInMerge(Fragments.Expected(link), Rate.StepsPerModel ?? 1)
                || (FixedBudget is not null && Quantizes);
        }
    }

    /// <summary>Records the start of a step.</summary>
    public void StepBegan(TimeSpan now)
    {
        lock (_lock)
        {
            Steps.Stepped(now);
            Outer.Stepped();
            _coveredInStep = 0;
        }
    }

    /// <summary>Records samples of a step that has changed the model, and of the correction that gossip had applied before it.</summary>
    public void Learned(ReadOnlySpan<float> step, ReadOnlySpan<float> correction)
    {
        lock (_lock)
        {
            NonIid.Stepped(step, correction);
            Undo.Stepped(step, correction);
            if (Jumps.Stepped(TensorPrimitives.SumOfSquares(step)))
                NoteDisturbance();
        }
    }

    /// <summary>Records that the program has loaded weights.</summary>
    public void Loaded(long round)
    {
        lock (_lock)
            Isolation.Loaded(round);
    }

    /// <summary>Records how long the training thread took to copy.</summary>
    public void Copied(long bytes, TimeSpan duration)
    {
        lock (_lock)
            Copies.Measured(bytes, duration);
    }

    /// <summary>Records how long another thread has needed for a window that a device has read.</summary>
    public void PublishedInBackground(long bytes, TimeSpan duration)
    {
        lock (_lock)
            Copies.MeasuredInBackground(bytes, duration);
    }

    /// <summary>Returns how long the training thread waits for one more exchange; null if it does not.</summary>
    public TimeSpan? NextWait(int exchanges, TimeSpan waited)
    {
        lock (_lock)
            return Wait.NextWait(NonIid.IsNonIid, exchanges, waited);
    }

    /// <summary>Returns the pause before a step tries again to exchange; null if it does not.</summary>
    public TimeSpan? RetryPause(TimeSpan sinceStep)
    {
        lock (_lock)
            return Fragments.RetryPause(sinceStep);
    }

    /// <summary>Adds this worker's preferences for a link, such as the codec and the byte budget, to an offer.</summary>
    public MessageHeader Wishes(in MessageHeader offer, in LinkSpeed speed, TimeSpan roundTrip, TimeSpan? peerStep, long round)
    {
        lock (_lock)
        {
            PayloadCodec codec = Codec.WishFor(Fragments.Expected(speed));
            return offer with
            {
                Codec = codec,
                Budget = Fragments.Budget(speed, codec == PayloadCodec.Difference, roundTrip, peerStep, Sharers),
                IsNonIid = NonIid.SeesBias,
                IsIsolated = Isolation.IsActive(round),
                HasJumped = Jumps.HasJumped,
            };
        }
    }

    /// <summary>Returns the ages of the blocks for an offer; none unless the link limits the fragments.</summary>
    public byte[] AgesForOffer()
    {
        lock (_lock)
            return Rate.Limit == FragmentLimit.Link ? Ages.Summary() : [];
    }

    /// <summary>Returns the response to a peer's offer, and the plan in that response.</summary>
    public (MessageHeader Answer, ExchangePlan Plan) Accept(
        in MessageHeader offer, ReadOnlySpan<byte> theirAges, in MessageHeader wishes, ExchangeAction action, bool isInMemory)
    {
        lock (_lock)
        {
            MessageHeader answer = _planner.Accept(offer, theirAges, wishes, action, isInMemory);
            return (answer, Begin(answer, action, peer: offer));
        }
    }

    /// <summary>Returns the plan in a peer's response, or null if it is incompatible with this worker's offer.</summary>
    public ExchangePlan? PlanOf(in MessageHeader offer, in MessageHeader answer, ExchangeAction action, bool isInMemory)
    {
        lock (_lock)
            return _planner.Respects(offer, answer, action, isInMemory) ? Begin(answer, action, peer: answer) : null;
    }

    /// <inheritdoc cref="ExchangePlanner.BytesOf"/>
    public long BytesOf(in ExchangePlan plan) => _planner.BytesOf(plan.Range, plan.IsQuantized);

    /// <summary>Records the duration of an exchange that this worker has begun.</summary>
    public void Exchanged(TimeSpan duration)
    {
        lock (_lock)
            Wait.Exchanged(duration);
    }

    /// <summary>Records the duration of a transfer, and returns the new speed of its link.</summary>
    public LinkSpeed Measured(LinkSpeed speed, long bytes, TimeSpan duration, TimeSpan roundTrips, bool isQuantized)
    {
        lock (_lock)
        {
            Fragments.Measured(ref speed, bytes, duration, roundTrips, isQuantized);
            return speed;
        }
    }

    /// <summary>Schedules a range to be exchanged again, because it was too far away to quantize or may be an outlier.</summary>
    public void Repeat(ModelRange range)
    {
        lock (_lock)
            Ages.Repeat(range);
    }

    /// <summary>Records an outlier on either side of an exchange.</summary>
    public void Disturbed()
    {
        lock (_lock)
            NoteDisturbance();
    }

    /// <summary>Records an exchange that has been applied.</summary>
    /// <param name="plan">Its plan.</param>
    /// <param name="theirs">The peer's message.</param>
    /// <param name="peerStep">The duration of the peer's steps, if it is known.</param>
    /// <param name="own">This worker's round and clock after the exchange.</param>
    /// <param name="workers">The number of live workers.</param>
    public void Averaged(in ExchangePlan plan, in MessageHeader theirs, TimeSpan? peerStep, (long Round, double Clock) own, int workers)
    {
        lock (_lock)
        {
            NonIid.Exchanged(theirs is { IsNonIid: true, Rejects: false }, plan.IsQuantized, peerStep / Steps.Step);
            Isolation.Averaged();
            _workers = Math.Max(2, workers);
            if (plan.IsQuantized)
                Codec.AreDifferencesDivided = plan.Limit == FragmentLimit.Link;
            Rate.Averaged(ShareOf(plan), plan.Limit, own.Round);
            Outer.Averaged(ShareOf(plan), plan.Limit, own.Clock, _workers);
        }
    }

    private ExchangePlan Begin(in MessageHeader answer, ExchangeAction action, in MessageHeader peer)
    {
        if (peer.HasJumped || peer.Rejects)
            Outer.Disturbed();
        ExchangePlan plan = _planner.Begin(answer, action, peer.Sender) with { OuterGain = Outer.Gain };
        _coveredInStep += plan.Limit == FragmentLimit.Link ? ShareOf(plan) * (1 << (_backgroundLevel ?? Copies.Level)) : 1;
        return plan;
    }

    private double ShareOf(in ExchangePlan plan) => (double)plan.Range.Length / _modelBytes;

    private void NoteDisturbance()
    {
        NonIid.Disturbed();
        Outer.Disturbed();
    }
}

/// <summary>The decisions of the policies at one moment; see <see cref="WorkerDecisions"/>.</summary>
internal readonly record struct PolicyState(
    bool IsNonIid, bool Waits, bool IsIsolated, bool Quantizes, double? StepsPerModel, FragmentLimit Limit,
    bool IsTooRare, bool IsUndone, double OuterGain, bool StagesAsynchronously);
