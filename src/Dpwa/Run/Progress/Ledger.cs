using System.Numerics.Tensors;
using Dpwa.Cluster.Membership;

namespace Dpwa.Run.Progress;

/// <summary>
/// Records the work that a model contains: the samples of the plan, as one cursor per lane, and the steps of each worker.
/// </summary>
/// <remarks>
/// The ledger is sent and saved with the weights. A step advances it, an average takes the element-wise maximum, and a
/// state transfer or a checkpoint replaces it. Work that is lost is therefore done again.
/// </remarks>
internal sealed class Ledger
{
    /// <summary>The number of step counters. In a larger cluster, workers share them, and <see cref="Work"/> is an estimate.</summary>
    public const int Counters = 32;

    /// <summary>The number of steps per worker by which one plan must be ahead of another to win for that reason.</summary>
    private const int ClearLead = 32;

    private readonly uint[] _steps = new uint[Counters], _received = new uint[Counters];
    private long[] _cursors = [];
    private Tally[] _tallies = [];

    public TrainingPlan Plan { get; private set; }

    /// <summary>The rank of the worker that created the plan.</summary>
    public int Creator { get; private set; }

    /// <summary>The number of samples of each lane that the model contains. They always form a prefix of the lane.</summary>
    public Span<long> Cursors => _cursors;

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
    public long Work
    {
        get
        {
            long work = 0;
            foreach (uint steps in _steps)
                work += steps;
            return work;
        }
    }

    /// <summary>The samples of the plan that the model contains.</summary>
    public long Samples => Math.Min(_cursors.Sum(), Total);

    /// <summary>The part of the plan that the model contains, from 0 to 1; 0 without a plan.</summary>
    public double Coverage => !Plan.Exists ? 0 : Total == 0 ? 1 : (double)Samples / Total;

    public bool IsFull => Plan.Exists && Samples == Total;

    /// <summary>The measure by which final models are compared.</summary>
    public double Progress => Plan.Exists ? Coverage : Work;

    /// <summary>Returns the index of a worker's step counter. Workers that were discovered at run time may have no rank.</summary>
    public static int CounterOf(int? rank, ulong id) => (int)(((ulong?)rank ?? id) % Counters);

    /// <summary>Returns the number of samples that the plan has in a lane, as far as that is known.</summary>
    public long LengthOf(int lane) => Stream is null ? Plan.LengthOf(lane) : Plan.CursorAfter(lane, Stream.LimitOf(Plan.ShardOf(lane)));

    /// <summary>Returns the position of the first sample of a shard that the model lacks; null if it has all.</summary>
    public long? FirstUnread(int shard)
    {
        long first = long.MaxValue;
        for (int lane = shard; lane < _cursors.Length; lane += Plan.Shards)
        {
            if (_cursors[lane] < LengthOf(lane))
                first = Math.Min(first, Plan.PositionOf(lane, _cursors[lane]));
        }

        return first == long.MaxValue ? null : first;
    }

    /// <summary>Starts a plan with no samples read.</summary>
    public void Begin(in TrainingPlan plan, int creator)
    {
        Plan = plan;
        Creator = creator;
        if (_cursors.Length != plan.Lanes)
            _cursors = new long[plan.Lanes];
        Array.Clear(_cursors);
        if (plan.Exists && _tallies.Length == 0)
            _tallies = new Tally[Counters];
        Stream = plan.IsStream ? Stream ?? new() : null;
        Stream?.Begin(plan);
    }

    /// <summary>Counts samples, unless the model lacks earlier ones of their lane, as it may after a state transfer.</summary>
    public void Add(in LaneRange range)
    {
        if (range.Start <= _cursors[range.Lane])
            _cursors[range.Lane] = Math.Max(_cursors[range.Lane], range.End);
    }

    public void CopyFrom(Ledger other)
    {
        other._steps.CopyTo(Steps);
        other._received.CopyTo(Received);
        TakePlanOf(other);
        Tallies.Clear();
        if (Plan.Exists)
            other._tallies.CopyTo(Tallies);
    }

    /// <summary>Adds the work of a model that has been averaged in.</summary>
    public void Join(Ledger other)
    {
        TensorPrimitives.Max<uint>(_steps, other._steps, _steps);
        TensorPrimitives.Max<uint>(_received, other._received, _received);
        JoinSamples(other);
        for (int i = 0; i < Math.Min(_tallies.Length, other._tallies.Length); i++)
            _tallies[i] = other._tallies[i].IsLaterThan(_tallies[i]) ? other._tallies[i] : _tallies[i];
    }

    /// <summary>
    /// Adds the samples of another model, but not its steps. Cursors of different plans cannot be combined, so one plan wins,
    /// and the samples that were read under the other are read again.
    /// </summary>
    public void JoinSamples(Ledger other)
    {
        if (Plan == other.Plan)
        {
            Creator = Math.Min(Creator, other.Creator);
            for (int lane = 0; lane < _cursors.Length; lane++)
                _cursors[lane] = Math.Max(_cursors[lane], other._cursors[lane]);
            Stream?.Join(other.Stream!.Lengths);
        }
        else if (!Plan.Exists || (Plan.Terms.Match(other.Plan.Terms) && other.Precedence.CompareTo(Precedence) > 0))
        {
            TakePlanOf(other);
        }
    }

    /// <summary>Returns the number of steps that this model contains and another one lacks.</summary>
    public long WorkMissingIn(Ledger other)
    {
        long work = 0;
        for (int i = 0; i < Counters; i++)
            work += Math.Max(0, (long)_steps[i] - other._steps[i]);
        return work;
    }

    /// <summary>
    /// The order of competing plans: a full ledger wins, then one with clearly more samples, then the lower creator rank.
    /// The rest breaks ties.
    /// </summary>
    private (bool, long, int, long, int, int, long, bool, long, double) Precedence =>
        (IsFull, Lead, -Creator, Plan.Seed, Plan.WorldSize, Plan.Batch, Plan.Chunk, Plan.IsSharded, Plan.Terms.Samples, Plan.Terms.Length);

    private long Lead => Plan.Terms.Data == DataKind.Own ? (long)(100 * Coverage) : Samples / ClearLead / Plan.WorldSize / Plan.Batch;

    private void TakePlanOf(Ledger other)
    {
        if (Plan.Exists || other.Plan.Exists)
            Begin(other.Plan, other.Creator);
        other._cursors.CopyTo(Cursors);
        Stream?.Join(other.Stream!.Lengths);
    }
}

/// <summary>The samples of a lane from one cursor up to another.</summary>
internal readonly record struct LaneRange(int Lane, long Start, long End);
