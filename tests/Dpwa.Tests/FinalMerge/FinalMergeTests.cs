using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>Tests the final merge, after which all workers have the mean of their models.</summary>
public class FinalMergeTests
{
    private const int Workers = 5;
    private const int Length = 3;

    private static VirtualCluster Cluster(
        int seed = 1, int nodes = Workers, string method = "ad-psgd", bool bootstraps = true, bool exchanges = true) => new(
        GossipMethods.Options(method) with
        {
            Workers = [.. Enumerable.Range(0, nodes).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
            Timeout = TimeSpan.FromMilliseconds(200),
            OutageTimeout = TimeSpan.FromSeconds(2),
            Bootstrap = bootstraps ? BootstrapSource.Peer : BootstrapSource.None,
            FetchProbability = exchanges ? GossipMethods.Options(method).FetchProbability : 0,
        },
        ParameterLayout.Flat(Length),
        seed);

    /// <summary>The mean is exact, and all workers get the same bits.</summary>
    [Theory]
    [Slow]
    [InlineData("dpwa")]
    [InlineData("ad-psgd")]
    public void Any_number_of_workers_ends_with_one_exact_mean_after_few_transfers(string method)
    {
        for (int nodes = 1; nodes <= 17; nodes++)
        {
            VirtualCluster cluster = Cluster(nodes, nodes, method);
            var random = new Random(nodes);
            double[] mean = new double[Length];
            for (int i = 0; i < nodes; i++)
            {
                foreach (ref float value in cluster.Model(i).Values())
                    value = random.NextSingle() - 0.5f;
                for (int k = 0; k < Length; k++)
                    mean[k] += cluster.Model(i).Values()[k] / (double)nodes;
            }

            // Each worker publishes its own parameters, and then only the final mean.
            int[] fetches = [.. Enumerable.Repeat(-1, nodes)];
            var results = new MergeResult?[nodes];
            for (int i = 0; i < nodes; i++)
            {
                int worker = i;
                cluster[i].Worker.Model!.Parts.Replica.Published = _ => fetches[worker]++;
                cluster.After(TimeSpan.FromMilliseconds(random.Next(300)), () =>
                    cluster.FinalMerge(worker, TimeSpan.FromSeconds(10), r => results[worker] = r));
            }

            cluster.Run(TimeSpan.FromSeconds(5));
            Assert.All(results, r => Assert.Equal((nodes - 1, 0), (r!.Merged, r.Missing.Count)));
            Assert.All(Enumerable.Range(0, nodes), i =>
                Assert.Equal(cluster.Model(0).Values().ToArray(), cluster.Model(i).Values().ToArray()));
            Assert.All(Enumerable.Range(0, Length), k => Assert.Equal(mean[k], cluster.Model(0).Values()[k], 1e-7));
            Assert.All(fetches, count => Assert.Equal(nodes > 1 ? 1 : 0, count));
        }
    }

    [Theory]
    [Slow]
    [InlineData(false)]
    [InlineData(true)]
    public void Survivors_merge_if_one_worker_is_killed_mid_merge(bool silently) => Kill(silently, every: 23);

    /// <summary>
    /// Kills each worker after each number of events that is divisible by <paramref name="every"/>. Whenever a worker
    /// fails, the others lose at most its parameters.
    /// </summary>
    internal static void Kill(bool silently, int every)
    {
        const int nodes = 6;
        int runs = 0;
        for (int victim = 0; victim < nodes; victim++)
        {
            bool isAlive = true;
            for (int events = 0; isAlive; events += every, runs++)
            {
                VirtualCluster cluster = Cluster(nodes: nodes);
                var results = new MergeResult?[nodes];
                for (int i = 0; i < nodes; i++)
                {
                    int worker = i;
                    cluster.Model(i).Values().Fill(1 << i);
                    cluster.FinalMerge(worker, TimeSpan.FromSeconds(5), r => results[worker] = r);
                }

                for (int i = 0; i < events; i++)
                    cluster.RunNext();
                isAlive = results[victim] is null;
                cluster.Kill(victim, silently);
                RunUntil(cluster, () => results.Where((_, i) => i != victim).All(result => result is not null));
                for (int i = 0; i < nodes; i++)
                {
                    if (i == victim)
                        continue;
                    string where = $"w{victim} is killed after {events} events, w{i}";
                    Assert.True(results[i] is not null, $"{where} waits");
                    Assert.True(
                        results[i]!.Missing.All(name => name == $"w{victim}"), $"{where} misses {string.Join(' ', results[i]!.Missing)}");
                    float sum = Enumerable.Range(0, nodes).Sum(n => results[i]!.Missing.Contains($"w{n}") ? 0 : 1 << n);
                    Assert.Equal(sum / (results[i]!.Merged + 1), cluster.Model(i).Values()[0], 1e-4f);
                }
            }
        }

        Assert.InRange(runs, 20 * nodes / every, int.MaxValue);
    }

    /// <summary>The shortest wait applies to all. The late worker has no more work than their mean, so it takes that over.</summary>
    [Fact]
    public void A_worker_that_misses_the_merge_gets_the_model_from_remaining_peers()
    {
        VirtualCluster cluster = Cluster(exchanges: false);
        var results = new MergeResult?[Workers];
        for (int i = 0; i < Workers; i++)
        {
            int worker = i;
            cluster.Model(i).Values().Fill(i);
            cluster.UpdateSend(i, 1);
            cluster.After(TimeSpan.FromSeconds(i == 3 ? 10 : 0), () =>
                cluster.FinalMerge(worker, TimeSpan.FromSeconds(worker == 1 ? 2 : 5), r => results[worker] = r));
        }

        cluster.Run(TimeSpan.FromSeconds(9));
        Assert.All(Enumerable.Range(0, Workers).Where(i => i != 3), i => Assert.Equal(["w3"], results[i]!.Missing));
        Assert.All(Enumerable.Range(0, Workers).Where(i => i != 3), i => Assert.Equal(7 / 4f, cluster.Model(i).Values()[0], 1e-6f));
        cluster.Run(TimeSpan.FromSeconds(9));
        Assert.Equal(["w3"], results[3]!.Missing);
        Assert.Equal(cluster.Model(0).Values()[0], cluster.Model(3).Values()[0]);
        Assert.Equal([true, false, false, false, false], results.Select(result => result!.Saves));
    }

    /// <summary>In a short run, one worker may have finished before another one has started.</summary>
    [Fact]
    public void A_worker_waits_a_moment_for_peers_that_have_not_started()
    {
        VirtualCluster cluster = Cluster(nodes: 2);
        cluster.Kill(1);
        var results = new MergeResult?[2];
        cluster.Model(0).Values().Fill(1);
        cluster.FinalMerge(0, TimeSpan.FromSeconds(10), result => results[0] = result);
        cluster.Run(TimeSpan.FromSeconds(0.3));
        Assert.Null(results[0]);

        cluster.Restart(1);
        cluster.Model(1).Values().Fill(3);
        cluster.FinalMerge(1, TimeSpan.FromSeconds(10), result => results[1] = result);
        cluster.Run(TimeSpan.FromSeconds(5));
        Assert.All(results, result => Assert.Empty(result!.Missing));
        Assert.Equal(2f, cluster.Model(0).Values()[0], 1e-6f);
    }

    [Fact]
    public void A_worker_to_which_nobody_can_connect_is_waited_for_until_it_connects_itself()
    {
        const int hidden = 3;
        VirtualCluster cluster = Cluster(bootstraps: false);
        cluster.IsBehindFirewall = worker => worker == hidden;
        for (int i = 0; i < Workers; i++)
            cluster.UpdateSend(i, 1);
        for (int step = 0; step < 50; step++)
        {
            cluster.UpdateSend(hidden, 1);
            cluster.Run(TimeSpan.FromMilliseconds(10));
            cluster.UpdateWait(hidden, 1);
        }

        // All have heard of it, and now its connections end.
        cluster.Kill(hidden);
        var results = new MergeResult?[Workers];
        for (int i = 0; i < Workers; i++)
        {
            int node = i;
            cluster.Model(i).Values().Fill(i);
            cluster.After(TimeSpan.FromSeconds(i == hidden ? 0.2 : 0), () =>
            {
                if (node == hidden)
                    cluster.Restart(hidden);
                cluster.FinalMerge(node, TimeSpan.FromSeconds(20), result => results[node] = result);
            });
        }

        cluster.Run(TimeSpan.FromSeconds(15));
        Assert.All(results, result => Assert.Empty(result!.Missing));
        Assert.All(Enumerable.Range(0, Workers), i => Assert.Equal(2f, cluster.Model(i).Values()[0], 1e-6f));
    }

    /// <summary>An exchange is under way when the first one finishes, as in Python, whose last call is update_send.</summary>
    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("gosgd")]
    [InlineData("dpwa")]
    public void A_worker_that_has_trained_on_keeps_its_work_beside_one_that_has_merged_alone(string method)
    {
        VirtualCluster cluster = Cluster(nodes: 2, method: method);
        var results = new MergeResult?[2];
        for (int i = 0; i < 2; i++)
            cluster.Model(i).Values().Fill(2 * i);
        for (int step = 0; step < 3; step++)
        {
            for (int i = 0; i < 2; i++)
                cluster.UpdateSend(i, 1);
            if (step == 2)
                break;
            cluster.Run(TimeSpan.FromMilliseconds(50));
            for (int i = 0; i < 2; i++)
                cluster.UpdateWait(i, 1);
        }

        cluster.FinalMerge(0, TimeSpan.FromSeconds(1), result => results[0] = result);
        cluster.Run(TimeSpan.FromSeconds(5));
        Assert.Equal(["w1"], results[0]!.Missing);
        for (int step = 0; step < 5; step++)
        {
            cluster.Model(1).Values().Fill(7);
            cluster.UpdateWait(1, 1);
            cluster.UpdateSend(1, 1);
            cluster.Run(TimeSpan.FromMilliseconds(50));
        }

        cluster.FinalMerge(1, TimeSpan.FromSeconds(1), result => results[1] = result);
        cluster.Run(TimeSpan.FromSeconds(1));
        Assert.Equal(["w0"], results[1]!.Missing);
        Assert.True(results[1]!.Saves);
        Assert.InRange(cluster.Model(1).Values()[0], 4, 7);
    }

    /// <summary>The others know only that it has said goodbye.</summary>
    [Fact]
    public void A_worker_that_has_left_and_come_back_is_merged()
    {
        VirtualCluster cluster = Cluster();
        cluster.StepTogether(20, TimeSpan.FromMilliseconds(50));
        cluster.Leave(1);
        cluster.Run(TimeSpan.FromSeconds(1));
        cluster.Restart(1);
        cluster.UpdateSend(1, 1);
        cluster.Run(TimeSpan.FromMilliseconds(10));
        var results = new MergeResult?[cluster.Count];
        for (int i = 0; i < cluster.Count; i++)
        {
            int worker = i;
            cluster.FinalMerge(i, TimeSpan.FromSeconds(10), r => results[worker] = r);
        }

        cluster.Run(TimeSpan.FromSeconds(30));
        Assert.All(results, r => Assert.Equal((cluster.Count - 1, 0), (r!.Merged, r.Missing.Count)));
    }

    [Fact]
    public void Training_continues_after_a_merge_and_ends_with_another()
    {
        VirtualCluster cluster = Cluster();
        int[] merges = new int[Workers];
        void Merge(int worker)
        {
            cluster.Model(worker).Values()[0] += worker;
            cluster.UpdateSend(worker, 1);
            cluster.UpdateWait(worker, 1, _ => cluster.FinalMerge(worker, TimeSpan.FromSeconds(30), r =>
            {
                Assert.Empty(r.Missing);
                if (++merges[worker] < 10)
                    Merge(worker);
            }));
        }

        for (int i = 0; i < Workers; i++)
            Merge(i);
        RunUntil(cluster, () => merges.Min() == 10);
        Assert.All(merges, m => Assert.Equal(10, m));
        Assert.All(Enumerable.Range(0, Workers), i => Assert.Equal(10 * 2f, cluster.Model(i).Values()[0], 1e-4f));
    }

    [Fact]
    public void All_end_with_the_mean_whenever_they_finish()
    {
        VirtualCluster cluster = Cluster();
        var results = new MergeResult[Workers];
        for (int i = 0; i < Workers; i++)
        {
            int worker = i;
            cluster.Model(i).Values().Fill(i);
            cluster.UpdateSend(i, 1);
            cluster.After(TimeSpan.FromSeconds(i * i), () => cluster.FinalMerge(worker, TimeSpan.FromMinutes(5), r => results[worker] = r));
        }

        RunUntil(cluster, () => results.All(result => result is not null));
        Assert.All(results, r => Assert.Equal((4, 0), (r.Merged, r.Missing.Count)));
        Assert.All(Enumerable.Range(0, Workers), i => Assert.Equal(2f, cluster.Model(i).Values()[0], 1e-6f));
    }

    [Fact]
    public void Dead_departed_or_stuck_workers_are_reported_missing_within_the_timeout()
    {
        VirtualCluster cluster = Cluster(exchanges: false);
        var results = new MergeResult?[Workers];
        for (int i = 0; i < Workers; i++)
        {
            cluster.Model(i).Values().Fill(i);
            cluster.UpdateSend(i, 1);
        }

        cluster.Run(TimeSpan.FromSeconds(1));
        cluster.Kill(4);
        cluster.Leave(3);
        for (int i = 0; i < 2; i++)
        {
            int worker = i;
            cluster.FinalMerge(worker, TimeSpan.FromSeconds(30), r => results[worker] = r);
        }

        cluster.Run(TimeSpan.FromSeconds(29));
        Assert.All(results, Assert.Null);
        cluster.Run(TimeSpan.FromSeconds(2));
        Assert.All(results[..2], r => Assert.Equal(1, r!.Merged));
        Assert.Equal(["w2", "w3", "w4"], results[0]!.Missing);
        Assert.Equal((0.5f, 0.5f), (cluster.Model(0).Values()[0], cluster.Model(1).Values()[0]));
    }

    /// <summary>A connection that fails costs a timeout at most, but does not change the mean.</summary>
    [Theory]
    [InlineData("breaks")]
    [InlineData("goes silent")]
    [InlineData("damages")]
    public void Transfers_lost_on_a_bad_connection_are_retried(string trouble)
    {
        for (int seed = 0; seed < 20; seed++)
        {
            VirtualCluster cluster = Cluster(seed);
            var random = new Random(seed);
            cluster.Faults = chance => chance.Next(10) > 0 ? new() : trouble switch
            {
                "breaks" => new() { CutAt = chance.Next(1, 2000) },
                "goes silent" => new() { SilentFrom = chance.Next(2000) },
                _ => new() { DamagedAt = chance.Next(2000) },
            };
            var results = new MergeResult?[Workers];
            for (int i = 0; i < Workers; i++)
            {
                int worker = i;
                cluster.Model(i).Values().Fill(i);
                cluster.After(TimeSpan.FromMilliseconds(random.Next(500)), () =>
                    cluster.FinalMerge(worker, TimeSpan.FromMinutes(5), r => results[worker] = r));
            }

            RunUntil(cluster, () => results.All(result => result is not null));
            Assert.All(results, result => Assert.Empty(result!.Missing));
            Assert.All(Enumerable.Range(0, Workers), i => Assert.Equal(2f, cluster.Model(i).Values()[0], 1e-6f));
        }
    }

    [Theory]
    [InlineData("ad-psgd", 5, TransportChoice.Tcp)]
    [InlineData("ad-psgd", 3, TransportChoice.Auto)]
    [InlineData("dpwa", 3, TransportChoice.Auto)]
    public async Task Over_real_connections_each_worker_can_exit_right_after_its_merge(
        string method, int nodes, TransportChoice transport)
    {
        const int length = 100_003;
        DpwaOptions options = Mesh.Options with
        {
            Method = method,
            Transport = transport,
            Bootstrap = BootstrapSource.None,

            // The last model has four times the norm of the second.
            Policies = new() { OutlierFilter = false },
            TimeProvider = new NoTimeoutTimeProvider(),
            Timeout = TimeSpan.FromMinutes(1),
        };
        float[][] values = [.. Enumerable.Range(0, nodes).Select(i => Enumerable.Repeat((float)i, length).ToArray())];
        await using var mesh = Mesh.Published(nodes, i => values[i], options);

        await Task.WhenAll(Enumerable.Range(0, nodes).Select(i => Mesh.OnAThread(() => Train(mesh.Workers[i], values[i], steps: 5 * i))));

        Assert.All(values, v => Assert.True(v.AsSpan().SequenceEqual(values[0])));

        // Gossip averaging conserves the sum, so the result is the mean of the initial values.
        float expected = method == "ad-psgd" ? (nodes - 1) / 2f : values[0][0];
        Assert.InRange(expected, 0, nodes - 1);
        Assert.All(values[0].Distinct(), value => Assert.Equal(expected, value, 1e-5f));

        float[] Train(DpwaConnection worker, float[] model, int steps)
        {
            for (int merge = 0; merge < 2; merge++)
            {
                for (int step = 0; step < steps; step++)
                {
                    worker.UpdateSend(model, 1);
                    worker.UpdateWait(model, 1);
                }

                MergeResult result = worker.FinalMerge(model, 1, Timeout.InfiniteTimeSpan);
                Assert.Equal((nodes - 1, 0), (result.Merged, result.Missing.Count));
            }

            worker.Dispose();
            return model;
        }
    }

    [Fact]
    public void A_worker_that_has_shut_down_is_not_waited_for()
    {
        float[][] models = [[1], [1], [1]];
        using var mesh = VirtualMesh.Published(models);
        for (int step = 0; step < 10; step++)
            mesh.Step(models);
        mesh.Workers[1].Dispose();
        models[0][0] = 0;
        TimeSpan start = mesh.Cluster.Now;

        MergeResult[] results = mesh.Together([0, 2], i => mesh.Workers[i].FinalMerge(models[i], 1, TimeSpan.FromDays(1)));

        Assert.All(results, r => Assert.Equal(["w2"], r.Missing));
        Assert.Equal((0.5f, 0.5f), (models[0][0], models[2][0]));
        Assert.InRange(mesh.Cluster.Now - start, TimeSpan.Zero, TimeSpan.FromSeconds(1));
    }

    [Fact]
    public void The_merge_logs_the_workers_it_waits_for()
    {
        var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Published([[1], [1]], new() { LoggerFactory = logs });
        mesh.Cluster.After(TimeSpan.FromSeconds(10), () => mesh.Workers[1].FinalMerge([1], 1));

        Assert.Equal(1, mesh.Workers[0].FinalMerge([1], 1, TimeSpan.FromSeconds(40)).Merged);

        LogEntry wait = Assert.Single(logs.Of(nameof(LogMessages.MergeWaits)));
        Assert.Equal("w2", wait["Worker"]);
        Assert.Contains(" 40 s", wait["HowLong"], StringComparison.Ordinal);
    }

    /// <summary>The worker keeps its own model, and the others go on without it.</summary>
    [Theory]
    [ClassData<EveryMethod>]
    public void Parameters_that_are_not_finite_are_not_merged(string method)
    {
        var logs = new RecordingLogs();
        using var mesh = VirtualMesh.Start(3, new() { Method = method, LoggerFactory = logs });
        float[][] models = [[1, float.NaN], [2, 2], [4, 4]];

        MergeResult[] results = mesh.Together([0, 1, 2], i => mesh.Workers[i].FinalMerge(models[i], 1, Timeout.InfiniteTimeSpan));

        Assert.Equal([[1, float.NaN], [3, 3], [3, 3]], models);
        Assert.Equal([0, 1, 1], results.Select(result => result.Merged));
        Assert.Single(logs.Of(nameof(LogMessages.KeepsOwnModel)));
    }

    [Fact]
    public void The_shared_state_replaces_parameters_that_are_not_finite_as_in_any_other_step()
    {
        using var mesh = VirtualMesh.Published([[1, 2]]);
        float[] model = [1, float.NaN];
        mesh.Workers[0].FinalMerge(model, 1);
        Assert.Equal([1, 2], model);
    }

    /// <summary>Runs the simulation until a condition holds, or for half a minute. Heartbeats never let it run out of events.</summary>
    private static void RunUntil(VirtualCluster cluster, Func<bool> holds)
    {
        for (TimeSpan end = cluster.Now + TimeSpan.FromSeconds(30); !holds() && cluster.Now < end;)
            cluster.Run(TimeSpan.FromMilliseconds(50));
    }
}
