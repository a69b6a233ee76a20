using Dpwa.Monitoring;

namespace Dpwa.Tests.Faults.Judges;

/// <summary>
/// Judges the weights of a push-sum, which add up to 1 when nothing is under way. The weight of a worker dies with it, and that of a gift
/// whose receipt was lost is lost.
/// </summary>
internal sealed class WeightJudge(Evidence evidence)
{
    private double _total = 1;
    private bool _hasLostWeight;

    public void Dies(int worker) => (_total, _hasLostWeight) = (_total - evidence.Cluster[worker].Worker.Clock.Weight, true);

    public void Restarts() => _total += 1.0 / evidence.Plan.Workers;

    public void Check(bool isQuiet)
    {
        if (evidence.Plan.Options.Exchange != ExchangeKind.PushSum)
            return;
        double sum = Enumerable.Range(0, evidence.Plan.Workers).Select(i => evidence.Cluster[i])
            .Sum(n => n.Host.IsDown ? 0 : n.Worker.Clock.Weight);
        bool isWhole = isQuiet && !_hasLostWeight && evidence.Plan.Logs.Of(nameof(LogMessages.OneSidedSwap)).Length == 0;
        if (sum > _total + 1e-9 || (isWhole && sum < 1 - 1e-9))
            Assert.Fail($"the weights add up to {sum} instead of {_total}");
    }
}
