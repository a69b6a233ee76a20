using Dpwa.Discovery;
using Dpwa.Peers;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>
/// Simulates a large cluster in which workers constantly join and leave. The production rules decide when a worker
/// reads the list of members, and which of them become its peers.
/// </summary>
public class WorkerChurnTests(ITestOutputHelper output)
{
    private const int Workers = 10_000;
    private const int Rounds = 100;
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan TimeToMeet = 10 * Round;

    private sealed class Worker(string name, TimeSpan born)
    {
        public string Name { get; } = name;

        public ulong Id { get; } = NameHash.Of(name);

        public TimeSpan NextLook { get; set; } = born;

        public TimeSpan Born { get; } = born;

        public TimeSpan? Died { get; set; }

        public HashSet<Worker> Peers { get; set; } = [];
    }

    /// <summary>
    /// Each second, 1% of 10,000 workers die, and as many new ones start. The files of the dead stay in the folder for
    /// a while.
    /// </summary>
    [Fact]
    public void Ten_thousand_workers_find_each_other_with_one_percent_churn_per_second()
    {
        var random = new Random(1);
        int born = 0;
        long bytes = 0;
        List<Worker> all = [.. Enumerable.Range(0, Workers).Select(_ => New(TimeSpan.Zero))], listed = [.. all];
        int fewest = int.MaxValue;
        double mean = 0;
        for (int round = 1; round <= Rounds; round++)
        {
            TimeSpan now = round * Round;
            for (int i = 0; i < Workers / 100; i++)
            {
                int lost = random.Next(all.Count);
                all[lost].Died = now;
                all[lost] = New(now);
                listed.Add(all[lost]);
            }

            listed.RemoveAll(worker => now - worker.Died >= FolderDiscovery.Lifetime);
            foreach (Worker worker in all.Where(worker => worker.NextLook <= now))
            {
                worker.Peers = [.. listed.Where(other => other != worker && DiscoveryWatch.ArePeers(worker.Id, other.Id, listed.Count))];
                worker.NextLook = now + DiscoveryWatch.Interval(listed.Count, random);
                bytes += listed.Count * EntryLength(worker.Name);
            }

            // Two workers can exchange once both know each other. A new worker must first be noticed by one of its
            // peers.
            if (round % 10 != 0)
                continue;
            var alive = all.ToHashSet();
            int[] links =
            [
                .. all.Where(worker => now - worker.Born >= TimeToMeet)
                    .Select(worker => worker.Peers.Count(peer => alive.Contains(peer) && peer.Peers.Contains(worker))),
            ];
            (fewest, mean) = (Math.Min(fewest, links.DefaultIfEmpty(int.MaxValue).Min()), links.DefaultIfEmpty().Average());
        }

        double perWorker = (double)bytes / Workers / (Rounds * Round.TotalSeconds);
        output.WriteLine(
            $"peers of a worker: {mean:0} on average, {fewest} at least; {perWorker:0} bytes a second and worker are read to find them");
        Assert.True(fewest > 0, "A worker was alone.");
        Assert.Equal(1, Groups([.. all.Where(worker => Rounds * Round - worker.Born >= TimeToMeet)]));
        Assert.InRange(perWorker, 1, 50_000);

        Worker New(TimeSpan now) => new($"node{born++:00000}-0", now);
    }

    /// <summary>
    /// Returns the size of a worker's entry in the folder: its file name, and the overhead of a directory entry.
    /// </summary>
    private static int EntryLength(string name) => $"{name}@10.0.100.100@45000".Length + 24;

    /// <summary>Returns the number of groups between which no exchange is possible.</summary>
    private static int Groups(List<Worker> all)
    {
        HashSet<Worker> left = [.. all];
        int groups = 0;
        for (; left.Count > 0; groups++)
        {
            var open = new Stack<Worker>([left.First()]);
            left.Remove(open.Peek());
            while (open.TryPop(out Worker? worker))
            {
                foreach (Worker peer in worker.Peers.Where(peer => peer.Peers.Contains(worker) && left.Remove(peer)))
                    open.Push(peer);
            }
        }

        return groups;
    }
}
