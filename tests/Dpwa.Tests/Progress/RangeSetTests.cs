using Dpwa.Progress;

namespace Dpwa.Tests.Progress;

public class RangeSetTests
{
    [Fact]
    public void Random_operations_match_a_set_of_single_samples()
    {
        var random = new Random(1);
        var set = new RangeSet();
        HashSet<(int, long)> expected = [];
        for (int round = 0; round < 3000; round++)
        {
            StripeRange[] ranges = [.. Enumerable.Range(0, random.Next(12)).Select(_ => RandomRange(random))];
            var other = new RangeSet();
            Array.ForEach(ranges, other.Add);
            (Action<RangeSet> Actual, Action<IEnumerable<(int, long)>> Expected)[] operations =
                [(set.UnionWith, expected.UnionWith), (set.ExceptWith, expected.ExceptWith), (set.IntersectWith, expected.IntersectWith)];
            int chosen = random.Next(operations.Length);

            operations[chosen].Actual(other);
            operations[chosen].Expected(SamplesOf(ranges));

            Assert.Equal(expected.Order(), SamplesOf([.. set.Ranges]));
            Assert.Equal(expected.Count, set.Length);
        }
    }

    [Fact]
    public void A_full_set_joins_its_closest_ranges_and_forgets_no_sample()
    {
        StripeRange[] ranges = [.. Enumerable.Range(1, RangeSet.MaxRanges + 1).Select(i => new StripeRange(0, i * i, i * i + 1))];
        var set = new RangeSet();

        Array.ForEach(ranges, set.Add);

        Assert.Equal([new(0, 1, 5), .. ranges[2..]], set.Ranges.ToArray());
    }

    private static StripeRange RandomRange(Random random)
    {
        int start = random.Next(30);
        return new(Stripe: random.Next(3), start, start + random.Next(8));
    }

    private static IEnumerable<(int, long)> SamplesOf(StripeRange[] ranges) =>
        ranges.SelectMany(range => Enumerable.Range(0, (int)range.Length).Select(i => (range.Stripe, range.Start + i)));
}
