using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Runs a one-way method on the training thread: for a model in host memory, and for rare events on a device. It stages only the blocks
/// that it needs, a part at a time, so a model on a device needs no whole copy on the host.
/// </summary>
internal sealed class HostStaging(MethodParts parts, MethodRunner runner)
{
    /// <summary>The share of a step that visits may take.</summary>
    private const double MaxShare = 0.1;

    private readonly LiveModel _live = parts.Live;
    private readonly List<int> _part = [];
    private double _distance;

    private enum Pass
    {
        Update,
        Measure,
        Finish,
        FinishAsItIs,
    }

    /// <summary>Applies the pending changes after a step, and visits the blocks that are due.</summary>
    public void Step()
    {
        TimeSpan began = parts.Context.Now;
        Sample();
        VisitRound round = runner.NextRound(MaxShare * parts.Policies.StepTime);
        runner.BeginRound(round);
        Run(Pass.Update, round);
        runner.EndRound(round, parts.Context.Now - began);
    }

    /// <summary>Applies the pending changes and resets.</summary>
    public void Update() => Run(Pass.Update, round: default);

    /// <summary>Records the change of the sampled weights as a step. Returns its squared norm, which is 0 if there was none.</summary>
    public double Sample()
    {
        _live.Open(_live.Plan.Begin(default));
        double squared = _live.Samples.Trained(_live.Samples.Of(_live.Parameters));
        runner.HasFoundNotFinite |= !double.IsFinite(squared);
        _live.Close();
        return squared;
    }

    /// <summary>Returns the squared distance between the model and the anchor.</summary>
    public double Measure()
    {
        _distance = 0;
        Run(Pass.Measure, round: default);
        return _distance;
    }

    /// <inheritdoc cref="MethodRunner.Finish"/>
    public void Finish(bool takesChanges) => Run(takesChanges ? Pass.Finish : Pass.FinishAsItIs, round: default);

    private void Run(Pass pass, in VisitRound round)
    {
        Piece[] blocks = runner.Blocks;
        for (int next = 0; next < blocks.Length;)
        {
            CopyPlan plan = _live.Plan.Begin(default);
            _part.Clear();
            for (long bytes = 0; next < blocks.Length && bytes < LiveModel.MaxPartBytes; next++)
            {
                if (pass == Pass.Update && !runner.Affects(next) && !round.Contains(next, blocks.Length))
                    continue;
                _part.Add(next);
                plan.Add(blocks[next]);
                bytes += blocks[next].Length;
            }

            _live.Open(plan);
            foreach (int block in _part)
            {
                Span<byte> elements = blocks[block].In(_live.Parameters);
                if (pass == Pass.Measure)
                    _distance += runner.DistanceOf(block, elements);
                else if (pass != Pass.Update)
                    runner.Finish(block, elements, takesChanges: pass == Pass.Finish);
                else if (runner.Update(block, elements, visits: round.Contains(block, blocks.Length)))
                    plan.MarkChanged(blocks[block]);
            }

            if (next == blocks.Length)
                _live.Samples.Corrected(_live.Samples.Of(_live.Parameters));
            _live.Close();
        }
    }
}
