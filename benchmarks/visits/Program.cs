// Measures the host's work for sparse gossip with a model that is far larger than the caches. compare.py runs it and names the figures.
//
//   dotnet run -c Release --project benchmarks/visits [-- MILLIONS]
//
// Two workers run the whole engine except its sockets. Their steps are timed once with few published values, and once with the 4 % of a
// block that four workers publish. The line through both gives the time for each weight visited, and for each value sent. A value
// received includes its application to the weights. The figures are medians over cycles, in nanoseconds of wall time.
using System.Globalization;
using Dpwa;
using Dpwa.Benchmarks.Visits;

const int warmUp = 3, cycles = 7;
int count = (args is [var millions] ? int.Parse(millions, CultureInfo.InvariantCulture) : 32) << 20;
foreach (ElementType type in new[] { ElementType.BFloat16, ElementType.Float32 })
{
    using Pair sparse = new(count, type, bytesPerWeight: 0.012), usual = new(count, type, bytesPerWeight: 1);
    double[][] all = [.. Enumerable.Range(0, warmUp + cycles).Select(_ => Figures(sparse.Run(), usual.Run()))];
    IEnumerable<double> medians = all[0].Select((_, i) => all.Skip(warmUp).Select(one => one[i]).Order().ElementAt(cycles / 2));
    Console.WriteLine($"{type} {string.Join(' ', medians.Select(median => median.ToString("0.00", CultureInfo.InvariantCulture)))}");
    if (Math.Abs(usual.StepsPerVisit - Pair.StepsPerCycle) > 0.5)
        throw new InvalidOperationException($"A block was visited once in {usual.StepsPerVisit} steps.");
}

static double[] Figures(Cycle few, Cycle many)
{
    double sent = (many.Visit - few.Visit) / (many.Values - few.Values);
    return [many.Copy, few.Visit - sent * few.Values, sent, many.Receive / many.Values, many.Visit];
}
