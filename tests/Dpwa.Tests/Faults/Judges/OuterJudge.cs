using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Simulation;

namespace Dpwa.Tests.Faults.Judges;

/// <summary>
/// Judges what the outer optimizer of one process does between a commit and its publication. The other judges see the plain average, which
/// conserves the sum of the states s. This one checks that each outer step conserves <c>φ + u + G·(s − φ)</c>.
/// </summary>
internal sealed class OuterJudge(Evidence evidence, VirtualWorker node)
{
    private readonly ModelValues _values = evidence.Values;

    /// <summary>For each element, the number of the snapshot that its last outer step has led to.</summary>
    private readonly ulong[] _steppedAt = new ulong[evidence.Values.Count];
    private Commit? _commit;
    private byte? _loads;

    private Replica Replica => node.Worker.Model!.Replica;

    public void Committing(in ExchangePlan plan, Snapshot own, Snapshot? next)
    {
        if (next is not null)
            _commit = new(plan, own.Sequence, _values.Of(own), _values.Of(Replica.Newest!), _values.Of(next), Vectors());
    }

    public void Published(Snapshot next)
    {
        (Commit? commit, bool isLoad) = (_commit, next.Version.Loads != _loads && _commit is null);
        (_commit, _loads) = (null, next.Version.Loads);
        if (isLoad || commit is { Plan: { Action: not ExchangeAction.Average } or { OuterGain: 0 } })
            Assert.True(Replica.Outer.Vectors is null, "the outer optimizer has kept its vectors, although they belong to another model");
        if (commit is null)
            return;

        (double[] published, (double Anchor, double Reserve)[] after) = (_values.Of(next), Vectors());
        (int first, int end) = _values.ElementsOf(commit.Plan.Range);
        for (int i = 0; i < _values.Count; i++)
        {
            bool hasStepped = !double.IsNaN(after[i].Anchor) && !after[i].Equals(commit.Vectors[i]);
            if (!hasStepped || double.IsNaN(commit.Vectors[i].Anchor))
                _values.Near(i, commit.Plain[i], published[i], tolerance: 0, "a value without an outer step is not the plain average");
            if (!hasStepped)
                continue;
            Assert.True(i >= first && i < end, "an outer step has changed a value outside of the exchange");
            Assert.True(_values.Tensors[i].Role == TensorRole.Parameter, "an outer step has changed something else than a parameter");
            Assert.True(commit.OwnSequence >= _steppedAt[i], "an outer step has used a snapshot that lacks the one before");
            _steppedAt[i] = next.Sequence;
            JudgeStep(commit, i, published[i], after[i]);
        }
    }

    private void JudgeStep(Commit commit, int i, double published, (double Anchor, double Reserve) after)
    {
        ((double anchor, double reserve), double gain) = (commit.Vectors[i], commit.Plan.OuterGain);
        double size = ModelValues.Largest(commit.Own[i], commit.Plain[i], published, double.IsNaN(anchor) ? 0 : Math.Abs(anchor));
        size += Math.Abs(after.Reserve);

        // Also 16-bit values have their vectors in float32, so their rounding does not excuse anything.
        ElementType type = _values.Tensors[i].Type;
        double exact = 16 * gain * Math.Max(1, size) * (type.Size() == 2 ? ElementType.Float32 : type).Epsilon();
        double mean = commit.Own[i] + commit.Plain[i] - commit.Newest[i];
        _values.Near(i, commit.Newest[i] - commit.Own[i], published - after.Anchor, exact, "progress that has not crossed was amplified");
        if (double.IsNaN(anchor))
        {
            _values.Near(i, 0, after.Reserve, tolerance: 0, "a new reserve is not empty");
            return;
        }

        double before = anchor + reserve + gain * (commit.Plain[i] - anchor);
        double sum = after.Anchor + after.Reserve + gain * (published - after.Anchor);
        _values.Near(i, before, sum, exact, "an outer step has changed the sum");

        // The anchor moves by 0.7 of the progress, and by a share of the reserve that is smaller for large gains.
        double direct = anchor + 0.7 * (mean - anchor), share = 0.6 / Math.Max(1, gain - 0.7);
        double most = direct + share * (reserve + (gain - 0.7) * (mean - anchor));
        double nearest = Math.Clamp(after.Anchor, Math.Min(direct, most), Math.Max(direct, most));
        _values.Near(i, nearest, after.Anchor, exact + _values.Rounding(i, size), "an outer step has released too much or too little");
        evidence.Count(Occurrence.OuterStep);
        evidence.Count(Occurrence.OuterStepOfNarrowType, type.Size() == 2);
    }

    /// <summary>Returns the anchor and the reserve of each element; NaN if it has none.</summary>
    private (double Anchor, double Reserve)[] Vectors()
    {
        var all = new (double, double)[_values.Count];
        Array.Fill(all, (double.NaN, double.NaN));
        int at = 0;
        foreach ((int index, Piece piece) in _values.Layout.Pieces.Index())
        {
            int count = piece.Length / piece.Tensor.Type.Size();
            double[] both = Replica.Outer.Vectors is not { } vectors ? [] : Read(vectors, index, piece);
            for (int i = 0; i < both.Length / 2; i++)
                all[at + i] = (both[i], both[count + i]);
            at += count;
        }

        return all;

        static double[] Read(OuterVectors vectors, int index, Piece piece) => piece.Tensor.Type == ElementType.Float64
            ? vectors.Of<double>(index).ToArray()
            : Array.ConvertAll(vectors.Of<float>(index).ToArray(), value => (double)value);
    }

    private sealed record Commit(
        ExchangePlan Plan, ulong OwnSequence, double[] Own, double[] Newest, double[] Plain, (double Anchor, double Reserve)[] Vectors);
}
