using Dpwa.Cli.Output;
using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>Compares the time, the traffic and the cost of one machine with those of all, for each way in which they may connect.</summary>
internal sealed class EstimateTable(IReadOnlyList<TrialEstimate> estimates, Prices prices, Ansi ansi)
{
    private const int LabelWidth = 28;
    private const int CellWidth = 15;

    private readonly TrialReport _trial = estimates[0].Trial;
    private readonly RunTimes? _alone = estimates[0].TimesAlone;

    public IEnumerable<string> Lines()
    {
        string title = _alone is null ? "For each hour" : "For the same samples";
        yield return ansi.Colour(Row(title, "1 machine", _ => $"{_trial.Workers} machines"), Ansi.Bold);
        if (estimates.Count > 1) yield return ansi.Colour(Row("", "", estimate => NameOf(estimate.Route)), Ansi.Bold);
        foreach (string line in Times().Concat(Traffic()).Concat(Costs()))
            yield return line;
    }

    public static string Duration(double seconds) => seconds switch
    {
        < 0.01 => $"{1000 * seconds:0.0} ms",
        < 1 => $"{1000 * seconds:0} ms",
        < 10 => $"{seconds:0.0} s",
        < 120 => $"{seconds:0} s",
        < 7200 => $"{seconds / 60:0} min",
        _ => $"{seconds / 3600:N1} h",
    };

    private IEnumerable<string> Times()
    {
        if (_alone is null) yield break;
        yield return TimeRow("Start-up", times => times.StartUp);
        yield return TimeRow("Training", times => times.Training);
        if (estimates[0].HasRelay) yield return TimeRow("First copy (background)", times => times.FirstCopy);
        if (_trial.Evaluations is { Count: > 0 and var count })
            yield return TimeRow(Screen.Plural(count, "evaluation"), times => times.Evaluations);
        yield return TimeRow(estimates[0].HasRelay ? "Final merge and upload" : "Final merge", times => times.End);
        yield return ansi.Colour(TimeRow("Total time", times => times.Total), Ansi.Bold);
    }

    private IEnumerable<string> Traffic()
    {
        yield return Row("  Upload of all machines", "", estimate => Numbers.Bytes(TrafficOf(estimate)?.Machines));
        if (estimates[0].HasRelay)
            yield return Row("  Upload of the relay", "", estimate => Numbers.Bytes(TrafficOf(estimate)?.Relay));
    }

    private IEnumerable<string> Costs()
    {
        double? ofOne = prices.Of(machines: 1, _alone?.Total ?? TimeSpan.SecondsPerHour);
        if (prices.PerHour is not null)
            yield return Row("  Cost of the machines", Money(ofOne), estimate => Money(CostOfMachines(estimate)));
        if (prices.PerGigabyte is not null)
            yield return Row("  Cost of the traffic", "", estimate => Money(prices.Of(TrafficOf(estimate))));
        if (prices is not { PerHour: not null, PerGigabyte: not null }) yield break;

        string total = Row("  Total cost", Money(ofOne), estimate => Money(CostOfMachines(estimate) + prices.Of(TrafficOf(estimate))));
        yield return ansi.Colour(total, Ansi.Bold);
    }

    private double? CostOfMachines(TrialEstimate estimate) => prices.Of(_trial.Workers, estimate.Times?.Total ?? TimeSpan.SecondsPerHour);

    /// <summary>Returns the traffic of the run, or that of an hour if its length is unknown.</summary>
    private static RunTraffic? TrafficOf(TrialEstimate estimate) => estimate is { Times: null, TrafficPerSecond: { } rate }
        ? new RunTraffic(TimeSpan.SecondsPerHour * rate.Machines, TimeSpan.SecondsPerHour * rate.Relay)
        : estimate.Traffic;

    private string TimeRow(string label, Func<RunTimes, double> part) =>
        Row($"  {label}", part(_alone!) > 0 ? Duration(part(_alone!)) : "", estimate => Duration(part(estimate.Times!)));

    private string Row(string label, string alone, Func<TrialEstimate, string> cell)
    {
        IEnumerable<string> cells = estimates.Select(cell).Prepend(alone).Select(text => text.PadLeft(CellWidth));
        return (label.PadRight(LabelWidth) + string.Concat(cells)).TrimEnd();
    }

    private static string NameOf(PlannedRoute route) => route switch
    {
        PlannedRoute.ThroughRelay => "behind NAT",
        PlannedRoute.ThroughFirstMachine => "one open port",
        _ => "open ports",
    };

    private static string Money(double? amount) => amount?.ToString("N2") ?? Numbers.Unknown;
}
