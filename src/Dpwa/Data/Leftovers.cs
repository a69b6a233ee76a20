namespace Dpwa.Data;

/// <summary>
/// The order in which a fast worker reads what slow ones leave of an epoch. Worker w of N owns the batches w, w + N, w + 2N … and reads
/// them forwards. Helpers read them backwards, so nothing is read twice until the two meet.
/// </summary>
internal static class Leftovers
{
    /// <summary>The multiples of this number, modulo 1, fall into any interval evenly.</summary>
    private const double GoldenRatio = 0.6180339887498949;

    /// <summary>The share of the mean speed that stands in for a difference of 0.</summary>
    private const double Negligible = 1e-6;

    /// <summary>
    /// Returns the numbers of other workers' batches, those that are least likely to be read first. Helpers divide them without
    /// communication, each by how much faster than the mean it is. If they measure other speeds, a few batches are read twice.
    /// </summary>
    /// <param name="batches">The number of batches of all workers in an epoch.</param>
    /// <param name="self">The index of this worker.</param>
    /// <param name="speeds">The steps that each worker takes in a second; 0 for one that does not train. This worker's is above 0.</param>
    public static IEnumerable<int> Order(int batches, int self, IReadOnlyList<double> speeds)
    {
        int workers = speeds.Count;
        double mean = speeds.Where(speed => speed > 0).Average(), least = Negligible * mean;

        // A worker that has read its share is a helper, whatever its speed seems to be.
        double[] surplus = [.. speeds.Select((speed, worker) => Math.Max(speed - mean, worker == self ? least : 0))];
        var shares = new PriorityQueue<(int Owner, int Depth), double>();
        for (int owner = 0; owner < Math.Min(workers, batches); owner++)
        {
            if (owner != self)
                shares.Enqueue((owner, 0), Priority(owner, 0));
        }

        (double before, double all) = (surplus.Take(self).Sum(), surplus.Sum());
        while (shares.TryDequeue(out (int Owner, int Depth) next, out _))
        {
            int last = (batches - 1 - next.Owner) / workers;
            if (next.Depth < last)
                shares.Enqueue((next.Owner, next.Depth + 1), Priority(next.Owner, next.Depth + 1));

            // The owner of a share is none of its helpers.
            double from = before - (next.Owner < self ? surplus[next.Owner] : 0);
            double lot = (next.Depth + 1.0 + next.Owner) * GoldenRatio % 1 * (all - surplus[next.Owner]);
            if (lot >= from && lot < from + surplus[self])
                yield return next.Owner + (last - next.Depth) * workers;
        }

        double Priority(int owner, int depth) => (depth + 0.5) / Math.Max(mean - speeds[owner], least);
    }
}
