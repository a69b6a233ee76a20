// Measures the host's work for sparse gossip with a model that is far larger than the caches. compare.py runs it and names the figures.
//
// Two workers run the whole engine except its sockets. Their steps are timed once with few published values, and once with the 4 % of a
// block that four workers publish. The line through both gives the time for each weight visited, and for each value sent. A value
// received includes its application to the weights. Each line of input starts a cycle, whose figures are nanoseconds of wall time.
using System.Globalization;
using Dpwa;
using Dpwa.Benchmarks.Visits;

const int count = 32 << 20;
ElementType type = Enum.Parse<ElementType>(args[0], ignoreCase: true);
using Pair sparse = new(count, type, bytesPerWeight: 0.012), usual = new(count, type, bytesPerWeight: 1);
while (Console.ReadLine() is not null)
{
    Cycle few = sparse.Run(), many = usual.Run();
    double sent = (many.Visit - few.Visit) / (many.Values - few.Values);
    double[] figures = [many.Copy, few.Visit - sent * few.Values, sent, many.Receive / many.Values, many.Visit];
    Console.WriteLine(string.Join(' ', figures.Select(figure => figure.ToString(CultureInfo.InvariantCulture))));
}

if (Math.Abs(usual.StepsPerVisit - Pair.StepsPerCycle) > 0.5)
    throw new InvalidOperationException($"A block was visited once in {usual.StepsPerVisit} steps.");
