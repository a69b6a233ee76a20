using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>Compares each element of each commit with the equation of AD-PSGD, so that a torn or damaged model shows.</summary>
internal sealed class ExchangeChecker(Evidence evidence)
{
    private readonly ModelValues _values = evidence.Values;

    /// <summary>The swaps that only one side has decided so far, by the snapshots that have crossed.</summary>
    private readonly Dictionary<(ulong Worker, ulong Own, ulong Peer, ulong Theirs), Side> _halves = [];

    public void Committing(VirtualWorker worker, in ExchangePlan plan, in ModelInfo theirs, Snapshot own, Snapshot? next)
    {
        if (plan.Action == ExchangeAction.AdoptFinal)
            return;
        Assert.Equal(plan.Action != ExchangeAction.KeepOwn, next is not null);
        double[] before = evidence.Of(worker, worker.Worker.Model!.Parts.Replica.Newest!), after = next is null ? before : _values.Of(next);
        var side = new Side(worker.Host.Index, plan.Action == ExchangeAction.Average, evidence.Of(worker, own), before, after);
        if (plan.Action == ExchangeAction.Adopt)
            _values.Same(evidence.Of(theirs), after, .., "a state that was taken over is not the peer's");
        else if (plan.Action == ExchangeAction.Average)
            JudgeAverage(side, evidence.Of(theirs));
        Match(worker, theirs, own, side);
    }

    /// <summary>Notes the side of a swap that has arrived whole and was not applied.</summary>
    public void Decided(VirtualWorker worker, in ModelInfo theirs, Snapshot own, CommitOutcome outcome)
    {
        if (!new CommitResult(outcome).IsApplied)
            Match(worker, theirs, own, new(worker.Host.Index, HasAveraged: false, [], [], []));
    }

    /// <summary>Counts the swaps of which one side has never learned the end.</summary>
    public void Finish()
    {
        bool mayBeCut = evidence.Plan.HasFaults || evidence.Plan.HasOneWayMethod;
        Assert.True(mayBeCut || _halves.Count == 0, "without faults, an exchange has changed only one side");

        // A peer that has confirmed a model and then misses the receipt says so, unless it has died.
        ulong[] alive = [.. Enumerable.Range(0, evidence.Plan.Workers).Select(i => evidence.Cluster[i].Worker.Endpoint.Incarnation)];
        Assert.True(
            _halves.Keys.Count(key => alive.Contains(key.Peer)) <= evidence.Plan.Logs.Of(nameof(LogMessages.OneSidedSwap)).Length,
            "an exchange has changed only one side, and the other has not reported it");

        evidence.Occurrences[Occurrence.OneSidedExchange] = _halves.Count;
    }

    /// <summary>The state moves by half of the difference of the two that have crossed.</summary>
    private void JudgeAverage(Side side, double[] theirs)
    {
        for (int i = 0; i < _values.Count; i++)
        {
            double expected = side.Before[i] + 0.5 * (theirs[i] - side.Own[i]);
            _values.Near(i, expected, side.After[i], Rounding(side, theirs, i), "a state has not moved half-way");
        }
    }

    private double Rounding(Side side, double[] theirs, int i) =>
        _values.Rounding(i, ModelValues.Largest(side.Own[i], side.Before[i], side.After[i], theirs[i]));

    /// <summary>Finds the other side of a swap. If both have averaged, the sum of their states is conserved.</summary>
    private void Match(VirtualWorker worker, in ModelInfo theirs, Snapshot own, Side side)
    {
        evidence.Active.Add(side.Worker);
        evidence.Count(Occurrence.Exchange);
        if (!_halves.Remove((theirs.Incarnation, theirs.Sequence, worker.Worker.Endpoint.Incarnation, own.Sequence), out Side? other))
        {
            _halves[(worker.Worker.Endpoint.Incarnation, own.Sequence, theirs.Incarnation, theirs.Sequence)] = side;
            return;
        }

        if (!side.HasAveraged || !other.HasAveraged)
            return;
        for (int i = 0; i < _values.Count; i++)
        {
            double rounding = Math.Max(Rounding(side, other.Own, i), Rounding(other, side.Own, i));
            _values.Near(i, side.Before[i] + other.Before[i], side.After[i] + other.After[i], rounding, "a swap has changed the sum");
        }

        evidence.Averaged.UnionWith([(side.Worker, other.Worker), (other.Worker, side.Worker)]);
        ElementType type = _values.Tensors[0].Type;
        bool isMixed = _values.Tensors[^1].Type != type;
        evidence.Count(Occurrence.MixedTypesExchange, isMixed);
        evidence.Count(Occurrence.Float64Exchange, type == ElementType.Float64);
        evidence.Count(Occurrence.Float16Exchange, type == ElementType.Float16);
        evidence.Count(Occurrence.BFloat16Exchange, type == ElementType.BFloat16);
    }

    /// <summary>One side of a swap: the state that the peer has got, and the newest ones before and after the commit.</summary>
    private sealed record Side(int Worker, bool HasAveraged, double[] Own, double[] Before, double[] After);
}
