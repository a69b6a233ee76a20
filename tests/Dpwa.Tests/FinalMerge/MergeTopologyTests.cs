using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>Tests the final merge on networks on which most workers cannot connect to each other.</summary>
public sealed class MergeTopologyTests : IDisposable
{
    private static readonly TimeSpan Wait = TimeSpan.FromMinutes(1);

    private readonly RecordingLogs _logs = new();

    [Theory]
    [InlineData(3, true)]
    [InlineData(3, false)]
    [InlineData(9, true)]
    public void One_reachable_worker_is_enough_whichever_it_is(int workers, bool drops)
    {
        for (int hub = 0; hub < workers; hub++)
        {
            VirtualCluster cluster = Cluster(workers, seed: hub);
            if (drops)
                cluster.IsDropped = (_, to) => to != hub;
            else
                cluster.IsBehindFirewall = to => to != hub;

            AssertOneMean(cluster, Merge(cluster, limit: TimeSpan.FromSeconds(drops ? 6 : 3)));
        }

        Assert.Empty(_logs.Warnings);
    }

    /// <summary>Each network is a random tree with a few more connections, and each connection can be opened from one side only.</summary>
    [Fact]
    [Slow]
    public void Any_connected_topology_ends_with_the_same_model()
    {
        for (int seed = 0; seed < 60; seed++)
        {
            var random = new Random(seed);
            VirtualCluster cluster = Cluster(random.Next(2, 13), seed);
            HashSet<(int, int)> routes = Routes(cluster.Count, random);
            cluster.IsDropped = (from, to) => !routes.Contains((from, to));

            AssertOneModel(cluster, Merge(cluster, limit: Wait, _ => TimeSpan.FromMilliseconds(random.Next(1000))));
        }
    }

    /// <summary>The first worker has no connection to the one that still trains, and must not go on without it.</summary>
    [Fact]
    public void All_wait_for_a_worker_that_only_one_peer_can_reach()
    {
        VirtualCluster cluster = Cluster(4, seed: 1);
        cluster.IsDropped = (from, to) => to != from + 1;

        MergeResult?[] results = Merge(cluster, limit: TimeSpan.FromSeconds(49), worker => TimeSpan.FromSeconds(worker == 3 ? 50 : 0));
        Assert.All(results, Assert.Null);

        cluster.Run(TimeSpan.FromSeconds(30));
        AssertOneModel(cluster, results);
    }

    /// <summary>Two workers are reachable, so the others stay connected whoever dies.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void If_a_worker_is_killed_the_survivors_get_the_same_model_and_one_saves(bool silently)
    {
        const int workers = 5;
        for (int victim = 0; victim < workers; victim++)
        {
            for (TimeSpan time = TimeSpan.Zero; ; time += TimeSpan.FromMilliseconds(7))
            {
                VirtualCluster cluster = Cluster(workers, seed: victim, timeout: TimeSpan.FromMilliseconds(200));
                cluster.IsDropped = (_, to) => to is not (1 or 3);
                cluster.StepTogether(30, TimeSpan.FromMilliseconds(50));
                MergeResult?[] results = Merge(cluster, limit: time);
                if (results.Any(result => result is not null))
                    break;
                cluster.Kill(victim, silently);
                cluster.Run(TimeSpan.FromSeconds(3));

                int[] others = [.. Enumerable.Range(0, workers).Where(worker => worker != victim)];
                Assert.True(others.All(worker => results[worker] is not null), $"w{victim + 1} is killed after {time}, and one waits");
                Assert.All(others, worker => Assert.Subset(new HashSet<string> { $"w{victim + 1}" }, results[worker]!.Missing.ToHashSet()));
                float sum = (1 << workers) - 1 - results[others[0]]!.Missing.Count * (1 << victim);
                Assert.All(others, worker => Assert.Equal(sum / (results[worker]!.Merged + 1), cluster.Model(worker).Values()[0], 1e-5f));

                // The first worker may have told the others that the merge is over, and that it saves.
                Assert.InRange(others.Count(worker => results[worker]!.Saves), victim == 0 ? 0 : 1, 1);
            }
        }

    }

    [Fact]
    public void A_short_pause_of_the_only_reachable_worker_leaves_nobody_out()
    {
        for (TimeSpan time = TimeSpan.Zero; time < TimeSpan.FromSeconds(0.05); time += TimeSpan.FromMilliseconds(3))
        {
            VirtualCluster cluster = Cluster(4, seed: 1);
            cluster.IsDropped = (_, to) => to != 1;
            cluster.StepTogether(100, TimeSpan.FromMilliseconds(100));
            MergeResult?[] results = Merge(cluster, limit: time);

            cluster.Freeze(1, frozen: true);
            cluster.Run(TimeSpan.FromSeconds(4));
            cluster.Freeze(1, frozen: false);
            cluster.Run(TimeSpan.FromSeconds(20));

            Assert.All(results, result => Assert.Empty(result!.Missing));
        }
    }

    /// <summary>It has seen their final mean, and must not keep trying to fetch it.</summary>
    [Fact]
    public void A_worker_that_joins_while_its_peers_exit_does_not_wait_for_them()
    {
        for (TimeSpan time = TimeSpan.Zero; time < TimeSpan.FromSeconds(0.1); time += TimeSpan.FromMilliseconds(3))
        {
            VirtualCluster cluster = Cluster(3, seed: 1);
            cluster.StepTogether(3, TimeSpan.FromMilliseconds(50));
            cluster.FinalMerge(0, TimeSpan.Zero, _ => { });
            cluster.FinalMerge(1, TimeSpan.Zero, _ => { });
            cluster.Run(TimeSpan.FromSeconds(1));
            MergeResult? late = null;
            cluster.FinalMerge(2, Wait, result => late = result);

            cluster.Run(time);
            cluster.Kill(0);
            cluster.Kill(1);
            cluster.Run(Wait / 4);

            Assert.NotNull(late);
        }
    }

    /// <summary>Each worker knows only the next one and the one before.</summary>
    [Fact]
    public void Workers_that_know_only_some_peers_end_with_the_mean_of_the_main_workers_peers()
    {
        const int workers = 6;
        using var mesh = new VirtualMesh(workers);
        for (int i = 0; i < workers; i++)
            mesh.Connect(i,
                options: mesh.Options with { Workers = [.. mesh.Options.Workers.Where((_, other) => Math.Abs(other - i) <= 1)] });
        float[][] models = [.. Enumerable.Range(0, workers).Select(i => new float[] { i })];

        MergeResult[] results = mesh.Together([.. Enumerable.Range(0, workers)], i => mesh.Workers[i].FinalMerge(models[i], 1));

        Assert.All(results, result => Assert.Equal(["w3", "w4", "w5", "w6"], result.Missing.Order()));
        Assert.All(models, model => Assert.Equal(0.5f, model[0], 1e-6f));
    }

    public void Dispose() => _logs.Dispose();

    private static HashSet<(int, int)> Routes(int workers, Random random)
    {
        int[] order = [.. Enumerable.Range(0, workers)];
        random.Shuffle(order);
        IEnumerable<(int A, int B)> tree = order.Skip(1).Select((worker, place) => (worker, order[random.Next(place + 1)]));
        IEnumerable<(int A, int B)> more = Enumerable.Range(0, random.Next(3)).Select(_ => (random.Next(workers), random.Next(workers)));
        return [.. tree.Concat(more).Select(pair => random.Next(2) == 0 ? pair : (pair.B, pair.A))];
    }

    private VirtualCluster Cluster(int workers, int seed, TimeSpan? timeout = null)
    {
        DpwaOptions options = new DpwaOptions { Policies = new() { OutlierFilter = false }, LoggerFactory = _logs }.Workers(workers);
        options = timeout is { } shorter ? options with { Timeout = shorter, OutageTimeout = 5 * shorter } : options;
        return new(options, ParameterLayout.Flat(3), seed);
    }

    /// <summary>Lets worker i merge the model 2^i. Returns the results, which fill as the simulation goes on.</summary>
    private static MergeResult?[] Merge(VirtualCluster cluster, TimeSpan limit, Func<int, TimeSpan>? delay = null)
    {
        var results = new MergeResult?[cluster.Count];
        foreach (int worker in Enumerable.Range(0, cluster.Count))
        {
            cluster.Model(worker).Values().Fill(1 << worker);
            cluster.After(delay?.Invoke(worker) ?? default, () => cluster.FinalMerge(worker, Wait, result => results[worker] = result));
        }

        for (TimeSpan end = cluster.Now + limit; cluster.Now < end && results.Contains(null);)
            cluster.Run(TimeSpan.FromTicks(Math.Min((end - cluster.Now).Ticks, TimeSpan.TicksPerSecond)));
        return results;
    }

    private static void AssertOneMean(VirtualCluster cluster, MergeResult?[] results)
    {
        AssertOneModel(cluster, results);
        Assert.Empty(results[0]!.Missing);
    }

    /// <summary>Checks that all have the mean of the workers that the results name, and that the first one saves it.</summary>
    private static void AssertOneModel(VirtualCluster cluster, MergeResult?[] results)
    {
        Assert.Equal([true, .. new bool[cluster.Count - 1]], results.Select(result => result!.Saves));
        Assert.All(results, result => Assert.Equal(results[0]!.Missing, result!.Missing));
        int[] members = [.. Enumerable.Range(0, cluster.Count).Where(worker => !results[0]!.Missing.Contains($"w{worker + 1}"))];
        Assert.InRange(members.Length, 2, cluster.Count);
        Assert.Single(Enumerable.Range(0, cluster.Count).Select(worker => cluster.Model(worker).Values()[0]).Distinct());
        Assert.Equal(members.Average(worker => 1 << worker), cluster.Model(0).Values()[0], 1e-3);
    }
}
