using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>Judges the original's pull, in which the trainer averages with a peer's model: (1−a)·x + a·x̂.</summary>
internal sealed class PullChecker(Evidence evidence, DecisionChecker decisions)
{
    private readonly ModelValues _values = evidence.Values;

    /// <summary>The model that was sent with each loss, which is different in each step.</summary>
    private readonly Dictionary<double, double[]> _byLoss = [];

    public void Sending(double loss, double[] model) => _byLoss[loss] = model;

    /// <summary>Judges the end of a step, given the model and its work before it.</summary>
    public void Waited(VirtualWorker node, double[] before, float work, in UpdateResult result)
    {
        int worker = node.Host.Index;
        double[] now = evidence.Model(worker);
        if (result.Outcome != UpdateOutcome.Averaged)
        {
            _values.Same(before, now, .., "a model has changed without an exchange");
            return;
        }

        (double[] theirs, double a) = (_byLoss[result.PeerLoss], result.Factor);
        for (int i = 0; i < _values.Count; i++)
        {
            double rounding = _values.Rounding(i, ModelValues.Largest(before[i], theirs[i]));
            _values.Near(i, (1 - a) * before[i] + a * theirs[i], now[i], rounding, "a pull has not moved the model by its factor");
        }

        evidence.Active.Add(worker);
        evidence.Count(Occurrence.Pull);
        if (a == evidence.Plan.Options.ConstantValue)
            evidence.Averaged.Add((worker, evidence.IndexOf(result.Peer!)));
        else if (a == 1)
            decisions.ReportTransfer(work, node.Worker.Ledgers.LiveLedger(new()).ContainedSteps);
        else
            Assert.True(a == 0 && evidence.Plan.Options.Bootstrap != BootstrapSource.None, $"a pull has the factor {a}");
    }
}
