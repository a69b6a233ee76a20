using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Simulation;

namespace Dpwa.Tests.Faults.Judges;

/// <summary>Compares each element of each commit with the equation of its method, so that a torn or damaged model shows.</summary>
internal sealed class ExchangeJudge(Evidence evidence)
{
    private readonly ModelValues _values = evidence.Values;

    /// <summary>The swaps that only one side has decided so far, by the snapshots that have crossed.</summary>
    private readonly Dictionary<(ulong Worker, ulong Own, ulong Peer, ulong Theirs), Side> _halves = [];

    public void Committing(VirtualWorker node, in ExchangePlan plan, in MessageHeader theirs, Snapshot own, Snapshot? next)
    {
        if (plan.Action == ExchangeAction.Merge)
            return;
        Assert.Equal(plan.Action != ExchangeAction.Donate, next is not null);
        double[] before = evidence.Of(node, node.Worker.Model!.Replica.Newest!), after = next is null ? before : _values.Of(next);
        (int first, int end) = _values.ElementsOf(plan.Range);
        _values.Same(before, after, ..first, "a state has changed before the range of the exchange");
        _values.Same(before, after, end.., "a state has changed after the range of the exchange");
        if (plan.Action == ExchangeAction.Mix)
        {
            JudgeGift(node, theirs, before, after);
            return;
        }

        var side = new Side(node.Host.Index, plan.Action == ExchangeAction.Average, evidence.Of(node, own), before, after, first..end);
        if (plan.Action == ExchangeAction.Adopt)
            _values.Same(evidence.Of(theirs), after, .., "a state that was taken over is not the peer's");
        else if (plan.Action == ExchangeAction.Average)
            JudgeAverage(side, evidence.Of(theirs), plan.IsQuantized);
        evidence.AveragedBlocks.UnionWith(Enumerable.Range(plan.Range.FirstBlock, plan.Range.Blocks).Select(block => (side.Worker, block)));
        evidence.Count(Occurrence.FragmentOfLink, plan.Limit == FragmentLimit.Link);
        evidence.Count(Occurrence.FragmentOfWindow, plan.Limit == FragmentLimit.Copying);

        // A takeover in fragments has no other side.
        if (theirs.Type == MessageType.Snapshot)
        {
            evidence.Count(Occurrence.TakeoverInFragments);
            return;
        }

        Match(node, theirs, own, side);
    }

    /// <summary>Notes the side of a swap that has arrived whole and was not applied.</summary>
    public void Decided(VirtualWorker node, in MessageHeader theirs, Snapshot own, CommitOutcome outcome)
    {
        if (!new CommitResult(outcome).IsApplied)
            Match(node, theirs, own, new(node.Host.Index, HasAveraged: false, [], [], [], default));
    }

    /// <summary>Counts the swaps of which one side has never learned the end.</summary>
    public void Finish()
    {
        Assert.True(evidence.Plan.HasFaults || _halves.Count == 0, "without faults, an exchange has changed only one side");

        // A peer that has confirmed a model and then misses the receipt says so, unless it has died.
        ulong[] alive = [.. Enumerable.Range(0, evidence.Plan.Workers).Select(i => evidence.Cluster[i].Worker.Endpoint.Incarnation)];
        Assert.True(
            _halves.Keys.Count(key => alive.Contains(key.Peer)) <= evidence.Plan.Logs.Of(nameof(LogMessages.OneSidedSwap)).Length,
            "an exchange has changed only one side, and the other has not reported it");
        evidence.Occurrences[Occurrence.OneSidedExchange] = _halves.Count;
    }

    /// <summary>The state moves by half of the difference of the two that have crossed.</summary>
    private void JudgeAverage(Side side, double[] theirs, bool isQuantized)
    {
        (_, _, double[] own, double[] before, double[] after, Range elements) = side;
        int end = elements.End.Value;
        for (int first = elements.Start.Value, last; first < end; first = last)
        {
            last = _values.EndOfGroup(first);
            double error = isQuantized ? QuantizationError(side, theirs, first, last) : 0;
            for (int i = first; i < last; i++)
            {
                double expected = before[i] + 0.5 * (theirs[i] - own[i]), rounding = Rounding(side, theirs, i);
                _values.Near(i, expected, after[i], error + rounding, "a state has not moved half-way");
            }
        }

        bool hasMoved = isQuantized && ModelValues.Distance(before, after) > 0.01;
        evidence.Count(Occurrence.QuantizedNarrowType, hasMoved && _values.Tensors[elements.Start].Type.Size() == 2);
        bool isAuto = evidence.Plan.Options.Codec == PayloadCodec.Auto;
        evidence.Count(isAuto ? Occurrence.QuantizedByAuto : Occurrence.QuantizedExchange, hasMoved);
    }

    /// <summary>
    /// Returns the bound of the quantizer for a group. A difference is a whole number of steps and is wrong by less
    /// than one, so the smallest move is at least as large as the error of any. If the difference is too large, nothing moves.
    /// </summary>
    private double QuantizationError(Side side, double[] theirs, int first, int last)
    {
        double smallest = double.PositiveInfinity;
        for (int i = first; i < last; i++)
        {
            double move = Math.Abs(side.After[i] - side.Before[i]), rounding = Rounding(side, theirs, i);
            smallest = move > rounding ? Math.Min(smallest, move + rounding) : smallest;
        }

        return smallest;
    }

    private double Rounding(Side side, double[] theirs, int i) =>
        _values.Rounding(i, ModelValues.Largest(side.Own[i], side.Before[i], side.After[i], theirs[i]));

    /// <summary>Finds the other side of a swap. If both have averaged, the sum of their states is conserved, quantized or not.</summary>
    private void Match(VirtualWorker node, in MessageHeader theirs, Snapshot own, Side side)
    {
        evidence.Active.Add(side.Worker);
        evidence.Count(Occurrence.Exchange);
        if (!_halves.Remove((theirs.Incarnation, theirs.Sequence, node.Worker.Endpoint.Incarnation, own.Sequence), out Side? other))
        {
            _halves[(node.Worker.Endpoint.Incarnation, own.Sequence, theirs.Incarnation, theirs.Sequence)] = side;
            return;
        }

        if (!side.HasAveraged || !other.HasAveraged)
            return;
        int first = side.Elements.Start.Value;
        for (int i = 0; i < _values.Count; i++)
        {
            double rounding = Math.Max(Rounding(side, other.Own, i), Rounding(other, side.Own, i));
            _values.Near(i, side.Before[i] + other.Before[i], side.After[i] + other.After[i], rounding, "a swap has changed the sum");
        }

        // If a difference is too large to be quantized, both sides commit and the weights stay apart.
        double moved = Math.Abs(side.After[first] - side.Before[first]);
        if (moved < 0.25 * Math.Abs(side.Own[first] - other.Own[first]) - Rounding(side, other.Own, first))
            return;
        evidence.Averaged.UnionWith([(side.Worker, other.Worker), (other.Worker, side.Worker)]);
        ElementType type = _values.Tensors[0].Type;
        bool isMixed = _values.Tensors[^1].Type != type;
        evidence.Count(Occurrence.MixedTypesExchange, isMixed);
        evidence.Count(Occurrence.Float64Exchange, type == ElementType.Float64);
        evidence.Count(Occurrence.Float16Exchange, type == ElementType.Float16);
        evidence.Count(Occurrence.BFloat16Exchange, type == ElementType.BFloat16);
    }

    /// <summary>
    /// A gift moves the state by its share of the weight. The giver may have published again since its offer, and then gives that.
    /// </summary>
    private void JudgeGift(VirtualWorker node, in MessageHeader theirs, double[] before, double[] after)
    {
        double factor = theirs.Weight / (node.Worker.Clock.Weight + theirs.Weight);
        bool isRight = false;
        for (ulong sequence = theirs.Sequence; !isRight; sequence++)
        {
            Assert.True(
                evidence.Published.TryGetValue((theirs.Incarnation, sequence), out double[]? gift),
                "a gift has not moved the state by its share of the weight");
            isRight = Enumerable.Range(0, _values.Count).All(i =>
                Math.Abs(before[i] + factor * (gift[i] - before[i]) - after[i])
                <= _values.Rounding(i, ModelValues.Largest(before[i], gift[i])));
        }

        evidence.Active.Add(node.Host.Index);
        evidence.Averaged.Add((node.Host.Index, evidence.IndexOf(node.Worker.Endpoint.NameOf(theirs.Sender))));
        evidence.Count(Occurrence.Gift);
    }

    /// <summary>One side of a swap: the state that the peer has got, and the newest ones before and after the commit.</summary>
    private sealed record Side(int Worker, bool HasAveraged, double[] Own, double[] Before, double[] After, Range Elements);
}
