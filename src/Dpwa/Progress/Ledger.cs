using System.Numerics.Tensors;
using Dpwa.Monitoring;

namespace Dpwa.Progress;

/// <summary>
/// Records what a model contains: the samples of the plan, as one cursor per stripe, and the steps of each worker.
/// </summary>
/// <remarks>
/// <para>
/// The ledger is sent and saved with the weights. A step advances it, an average takes the union, and a state transfer or a checkpoint
/// replaces it. Work that is lost is therefore done again.
/// </para>
/// <para>
/// A packet of sparse gossip has only its sender's last steps. It tells how far the others have read, so that nobody reads that again, but
/// those samples are <see cref="Gaps"/> in this model until their own packets arrive.
/// </para>
/// <para>
/// A <i>stripe</i> is a fixed sequence of the plan's samples (see <see cref="TrainingPlan"/>), and its <i>cursor</i>
/// counts those that have been read. A ledger has no lock; the replica's clock guards the worker's ledgers, and hands
/// out copies.
/// </para>
/// </remarks>
internal sealed class Ledger
{
    /// <summary>
    /// The number of step counters. In a larger cluster, workers share them, and <see cref="ContainedSteps"/> is an estimate.
    /// </summary>
    public const int Counters = 32;

    /// <summary>The number of steps per worker by which one plan must be ahead of another to win for that reason.</summary>
    private const int ClearLead = 32;

    /// <summary>The same in chunks. A chunk lasts from one exchange to the next, so a peer's ledger may be that much too old.</summary>
    private const int ClearChunks = 2;

    /// <summary>A number of missing steps that is not worth a delay of the run.</summary>
    private const double FewSteps = 10;

    /// <summary>A missing share of a stream that is not worth a delay of the run.</summary>
    private const double SmallShare = 0.01;

    private readonly uint[] _steps = new uint[Counters];
    private readonly uint[] _received = new uint[Counters];
    private long[] _cursors = [];
    private Tally[] _tallies = [];

    public TrainingPlan Plan { get; private set; }

    /// <summary>The rank of the worker that created the plan.</summary>
    public int Creator { get; private set; }

    /// <summary>The number of samples of each stripe that have been read. The model contains them, except for its gaps.</summary>
    public Span<long> Cursors => _cursors;

    /// <summary>The samples before the cursors whose updates have not reached this model.</summary>
    public RangeSet Gaps { get; } = new();

    /// <summary>In a packet, the number of samples in the sender's gaps, which are not listed.</summary>
    public long UnlistedGaps { get; set; }

    /// <summary>The number of samples that the model lacks for good. They no longer count as gaps.</summary>
    public long Abandoned { get; set; }

    /// <summary>
    /// The samples that this worker has trained on since its last packet. The next packet lists these samples, so that each receiver can
    /// mark them as contained in its own model.
    /// </summary>
    public RangeSet Unsent { get; } = new();

    /// <summary>The samples that any worker should read again, because the most complete model lacks them.</summary>
    public RangeSet Repeats { get; } = new();

    /// <summary>The number of the request for these samples. A later request replaces them; otherwise, they only become fewer.</summary>
    public long RepeatRequest { get; set; }

    /// <summary>The steps that each worker is known to have taken.</summary>
    public Span<uint> Steps => _steps;

    /// <summary>The steps whose updates have arrived. Sparse gossip never repeats a message, so the model only knows of the rest.</summary>
    public Span<uint> Received => _received;

    /// <summary>The sums that belong to the step counters; none without a plan.</summary>
    public Span<Tally> Tallies => _tallies;

    /// <summary>The known lengths of the stream; null if the plan has none.</summary>
    public StreamLengths? Stream { get; private set; }

    /// <summary>The number of samples of the plan. For epochs of a stream, it changes when the stream's length becomes known.</summary>
    public long Total => Stream?.Total ?? Plan.Total;

    /// <summary>The sums over the steps of all workers.</summary>
    public Tally Tally
    {
        get
        {
            Tally all = default;
            foreach (Tally tally in _tallies)
                all += tally;
            return all;
        }
    }

    /// <summary>The steps of all workers that the model contains.</summary>
    public long ContainedSteps => Sum(_received);

    /// <summary>The number of step counters of which the model contains any steps.</summary>
    public int Contributors => Counters - _received.AsSpan().Count(0u);

    /// <summary>The steps that all workers are known to have taken.</summary>
    public long KnownSteps => Sum(_steps);

    /// <summary>The steps by which the mean of an interrupted run competes with the model that a relay keeps.</summary>
    /// <remarks>
    /// The relay may have received a few packets that the saver has missed. The mean is better all the same, because it
    /// has the residuals, so it counts all known steps.
    /// </remarks>
    public long StepsOfInterruptedMean => KnownSteps;

    /// <summary>The samples of the plan that any worker is known to have read.</summary>
    public long SamplesRead => Math.Min(_cursors.Sum(), Total);

    /// <summary>Those of them that the model lacks.</summary>
    public long MissingSamples => Math.Min(GapSamples + Abandoned, SamplesRead);

    /// <summary>The samples of the plan that the model contains.</summary>
    public long Samples => SamplesRead - MissingSamples;

    /// <summary>The part of the plan that the model contains, from 0 to 1; 0 without a plan.</summary>
    public double Coverage => IsFull ? 1 : (double)Samples / Math.Max(1, Total);

    /// <summary>Whether the cursors have reached the end of the plan.</summary>
    public bool IsAllRead => Plan.Exists && SamplesRead == Total;

    /// <summary>Whether the model is complete, up to the <see cref="Tolerance"/>.</summary>
    public bool IsFull => IsAllRead && GapSamples <= Tolerance;

    /// <summary>Whether the model is complete without having abandoned any more samples than that.</summary>
    public bool IsComplete => IsAllRead && MissingSamples <= Tolerance;

    public bool HasSamplesToRead => !IsAllRead || !Repeats.IsEmpty;

    /// <summary>Whether the training of this model is over.</summary>
    public bool IsDone => IsFull && Repeats.IsEmpty;

    /// <summary>The usual advance of a cursor in a step. With per-worker data sets, cursors count fractions instead of samples.</summary>
    public double SamplesPerStep => Plan.Terms.Data == DataKind.Own ? (double)SamplesRead / Math.Max(1, KnownSteps) : Plan.Batch;

    /// <summary>The gaps that a complete model may have. The last packets of a run are still under way when it ends.</summary>
    public double Tolerance => Math.Max(FewSteps * SamplesPerStep, Plan.IsStream ? SmallShare * SamplesRead : 0);

    /// <summary>The samples that are repeated for the saver even if a peer has them, so that it need not download that model.</summary>
    public double SaverAllowance => FewSteps * SamplesPerStep * Plan.WorldSize;

    /// <summary>The measure by which final models are compared.</summary>
    public double Progress => Plan.Exists ? Coverage : ContainedSteps;

    private long GapSamples => Gaps.Length + UnlistedGaps;

    /// <summary>Returns the index of a worker's step counter. Workers that were discovered at run time may have no rank.</summary>
    public static int CounterOf(int? rank, ulong id) => (int)(((ulong?)rank ?? id) % Counters);

    /// <summary>Returns the number of samples that the plan has in a stripe, as far as that is known.</summary>
    public long LengthOf(int stripe) =>
        Stream is null ? Plan.LengthOf(stripe) : Plan.CursorAfter(stripe, Stream.LimitOf(Plan.ShardOf(stripe)));

    /// <summary>Returns the next samples to read in a stripe: the first that are to be repeated, or else those after the cursor.</summary>
    public StripeRange NextIn(int stripe) =>
        Repeats.In(stripe) is [var first, ..] ? first : new StripeRange(stripe, _cursors[stripe], LengthOf(stripe));

    /// <summary>Returns the position of the first sample of a shard that is still to be read; null if there is none.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="repeatsFrom">The position before which <see cref="Repeats"/> are ignored.</param>
    public long? FirstUnread(int shard, long repeatsFrom = 0)
    {
        long first = long.MaxValue;
        for (int stripe = shard; stripe < _cursors.Length; stripe += Plan.Shards)
        {
            if (_cursors[stripe] < LengthOf(stripe))
                first = Math.Min(first, Plan.PositionOf(stripe, _cursors[stripe]));
            foreach (StripeRange repeat in Repeats.In(stripe))
            {
                long position = Plan.PositionOf(stripe, repeat.Start);

                // A stream's length may have become known after its cursor had passed the end.
                if (position >= repeatsFrom && repeat.Start < LengthOf(stripe))
                    first = Math.Min(first, position);
            }
        }

        return first == long.MaxValue ? null : first;
    }

    /// <summary>Starts a plan with no samples read.</summary>
    public void Begin(in TrainingPlan plan, int creator)
    {
        Plan = plan;
        Creator = creator;
        if (_cursors.Length != plan.Stripes)
            _cursors = new long[plan.Stripes];
        Array.Clear(_cursors);
        Gaps.Clear();
        Unsent.Clear();
        Repeats.Clear();
        UnlistedGaps = 0;
        Abandoned = 0;
        RepeatRequest = 0;
        if (plan.Exists && _tallies.Length == 0)
            _tallies = new Tally[Counters];
        Stream = plan.IsStream ? Stream ?? new StreamLengths() : null;
        Stream?.Begin(plan);
    }

    /// <summary>Counts samples, unless the model lacks earlier ones of their stripe, as it may after a state transfer.</summary>
    public void Add(in StripeRange range)
    {
        if (range.Start <= _cursors[range.Stripe])
            _cursors[range.Stripe] = Math.Max(_cursors[range.Stripe], range.End);
        Gaps.Remove(range);
        Repeats.Remove(range);
    }

    /// <summary>Gives up on the gaps among some samples, so that nobody reads them again. Returns their number.</summary>
    public long Abandon(RangeSet samples)
    {
        long before = Gaps.Length;
        Gaps.ExceptWith(samples);
        Repeats.ExceptWith(samples);
        Abandoned += before - Gaps.Length;
        return before - Gaps.Length;
    }

    /// <summary>Returns the model's position in a program of so many steps; null without a plan, or if that number is 0.</summary>
    public ProgramStep? StepOf(long programSteps) => Plan.Exists && programSteps > 0 ? ProgramStep.At(Coverage, programSteps) : null;

    /// <summary>Returns the <see cref="StepOf"/> in words, or the model's updates if that is not known.</summary>
    public string DescribeStepOf(long programSteps) =>
        StepOf(programSteps)?.ToString() ?? FormattableString.Invariant($"{ContainedSteps:N0} updates");

    public void CopyFrom(Ledger other)
    {
        other._steps.CopyTo(Steps);
        other._received.CopyTo(Received);
        TakePlanOf(other);
        Unsent.CopyFrom(other.Unsent);
        Tallies.Clear();
        if (Plan.Exists)
            other._tallies.CopyTo(Tallies);
    }

    /// <summary>Adds the steps of a model that has been averaged in.</summary>
    public void Join(Ledger other)
    {
        TensorPrimitives.Max<uint>(_received, other._received, _received);
        JoinSamples(other);
        JoinCounts(other);
    }

    /// <summary>Adds the steps for which a packet or a residual stands, and learns of the other steps that its sender knows of.</summary>
    /// <param name="sender">The sender's ledger.</param>
    /// <param name="newSteps">See <see cref="ModelInfo.NewSteps"/>.</param>
    public void AddUnsentOf(Ledger sender, (int Counter, uint Count) newSteps = default)
    {
        Learn(sender);
        _received[newSteps.Counter] = Math.Min(_received[newSteps.Counter] + newSteps.Count, _steps[newSteps.Counter]);
        if (Plan != sender.Plan)
            return;
        foreach (StripeRange range in sender.Unsent.Ranges)
            Add(range);

        // A worker that is cut off takes its model for the most complete one, and may have asked for far more than this one needs.
        if (Repeats.Length > MissingSamples + SaverAllowance)
            Repeats.IntersectWith(Gaps);
    }

    /// <summary>Learns of the steps in another ledger, without receiving it.</summary>
    public void Learn(Ledger other)
    {
        if (Plan != other.Plan && YieldsTo(other))
            SwitchToPlanOf(other);
        if (Plan == other.Plan)
            JoinCursors(other, hasSamples: false);
        JoinCounts(other);
    }

    /// <summary>Records that a part of this model has come from another one, so that it may lack what that lacks.</summary>
    public void AddGapsOf(Ledger source)
    {
        Learn(source);
        if (Plan == source.Plan)
            Gaps.UnionWith(source.Gaps);
    }

    /// <summary>
    /// Adds the samples of another model, but not its steps. Cursors of different plans cannot be combined, so one plan wins,
    /// and the samples that were read under the other are read again.
    /// </summary>
    public void JoinSamples(Ledger other)
    {
        if (Plan == other.Plan)
        {
            JoinCursors(other, hasSamples: true);
            Abandoned = Math.Max(Abandoned, other.Abandoned);
        }
        else if (YieldsTo(other))
        {
            TakePlanOf(other);
        }
    }

    /// <summary>Returns true if this model has heard of all steps of which another one has; otherwise, false.</summary>
    public bool KnowsStepsOf(Ledger other)
    {
        for (int i = 0; i < Counters; i++)
        {
            if (_steps[i] < other._steps[i])
                return false;
        }

        return true;
    }

    /// <summary>Returns the number of steps that this model contains, and that another one has not even heard of.</summary>
    public long StepsUnknownTo(Ledger other)
    {
        long unknown = 0;
        for (int i = 0; i < Counters; i++)
        {
            long leadInKnown = (long)_steps[i] - other._steps[i];
            long leadInReceived = (long)_received[i] - other._received[i];
            unknown += Math.Max(0, Math.Min(leadInKnown, leadInReceived));
        }

        return unknown;
    }

    /// <summary>
    /// The order of competing plans: a full ledger wins, then one with clearly more samples, then the lower creator rank.
    /// The rest breaks ties.
    /// </summary>
    private (bool, long, int, long, int, int, long, bool, long, double) Precedence =>
        (IsAllRead, CoarseProgress, -Creator,
            Plan.Seed, Plan.WorldSize, Plan.Batch, Plan.Chunk, Plan.IsSharded, Plan.Terms.Samples, Plan.Terms.Length);

    /// <summary>
    /// The progress in units so coarse that workers which started together usually tie: percent for per-worker data sets, and
    /// otherwise <see cref="ClearLead"/> steps of each worker, or <see cref="ClearChunks"/> chunks if that is more.
    /// </summary>
    private long CoarseProgress => Plan.Terms.Data == DataKind.Own
        ? 100 * SamplesRead / Total
        : SamplesRead / Plan.WorldSize / Math.Max((long)ClearLead * Plan.Batch, ClearChunks * Plan.Chunk);

    private static long Sum(uint[] counters)
    {
        long sum = 0;
        foreach (uint steps in counters)
            sum += steps;
        return sum;
    }

    /// <summary>Takes another ledger's plan, but not the samples that have been trained on under it.</summary>
    private void SwitchToPlanOf(Ledger other)
    {
        // The samples that no step has counted come from a checkpoint without a ledger, which this worker has loaded too.
        long resumed = Math.Min(Samples, other.SamplesRead - other.Tally.Samples - other.Tally.Skipped);
        Begin(other.Plan, other.Creator);
        if (resumed <= 0 || Plan is not { IsSharded: false, Terms.Data: not DataKind.Own })
            return;
        for (int stripe = 0; stripe < _cursors.Length; stripe++)
            _cursors[stripe] = Plan.CursorAfter(stripe, resumed);
    }

    /// <summary>Workers that start together each create a plan. Returns true if the other ledger's plan wins.</summary>
    private bool YieldsTo(Ledger other)
    {
        if (!Plan.Exists)
            return true;
        return Plan.Terms.Match(other.Plan.Terms) && other.Precedence.CompareTo(Precedence) > 0;
    }

    /// <summary>Takes the later step count and tally of each worker.</summary>
    private void JoinCounts(Ledger other)
    {
        TensorPrimitives.Max<uint>(_steps, other._steps, _steps);
        for (int i = 0; i < Math.Min(_tallies.Length, other._tallies.Length); i++)
        {
            if (other._tallies[i].IsLaterThan(_tallies[i]))
                _tallies[i] = other._tallies[i];
        }
    }

    /// <summary>Advances each cursor to that of another ledger, and updates the gaps and the repeats.</summary>
    /// <param name="other">A ledger with the same plan.</param>
    /// <param name="hasSamples">Whether this model has received the samples that the other one contains.</param>
    private void JoinCursors(Ledger other, bool hasSamples)
    {
        Creator = Math.Min(Creator, other.Creator);
        Stream?.Join(other.Stream!.Lengths);
        bool mayLackSamples = !hasSamples || !other.Gaps.IsEmpty;
        for (int stripe = 0; stripe < _cursors.Length; stripe++)
        {
            // The samples that the cursor passes first become a gap. Those that have arrived are then removed from the gaps.
            if (mayLackSamples)
                Gaps.Add(new StripeRange(stripe, _cursors[stripe], other._cursors[stripe]));
            _cursors[stripe] = Math.Max(_cursors[stripe], other._cursors[stripe]);
            if (hasSamples && !Gaps.IsEmpty)
                Gaps.RemoveBefore(stripe, other._cursors[stripe], except: other.Gaps);
        }

        if (other.RepeatRequest > RepeatRequest)
            Repeats.CopyFrom(other.Repeats);
        else if (other.RepeatRequest == RepeatRequest)
            Repeats.IntersectWith(other.Repeats);
        RepeatRequest = Math.Max(RepeatRequest, other.RepeatRequest);
    }

    /// <summary>Takes another ledger's plan together with its samples, unlike <see cref="SwitchToPlanOf"/>.</summary>
    private void TakePlanOf(Ledger other)
    {
        if (Plan.Exists || other.Plan.Exists)
            Begin(other.Plan, other.Creator);
        other._cursors.CopyTo(Cursors);
        Stream?.Join(other.Stream!.Lengths);
        Gaps.CopyFrom(other.Gaps);
        Repeats.CopyFrom(other.Repeats);
        Abandoned = other.Abandoned;
        RepeatRequest = other.RepeatRequest;
    }
}
