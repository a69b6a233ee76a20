using System.Runtime.InteropServices;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;

namespace Dpwa.Tests.Join;

/// <summary>
/// Simulates late joiners. They start from the model of a training peer, even if connections break or workers crash.
/// </summary>
public class LateJoinTests
{
    private const int Large = 300_001;
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan Wait = TimeSpan.FromSeconds(10);

    /// <summary>A copy of the large model then takes about 30 ms.</summary>
    private static readonly ConnectionFault Slow = new() { Window = 100_000 };

    [Theory]
    [InlineData(3)]
    [InlineData(Large)]
    public void A_joiner_copies_the_model_the_clock_and_the_round(int parameters)
    {
        VirtualCluster cluster = Cluster(3, parameters);
        Train(cluster, [0, 1], steps: 4);
        cluster.Model(2).Values().Fill(float.NaN);

        BootstrapResult result = Join(cluster, 2);

        int source = result.Peer == "w0" ? 0 : 1;
        AssertHas(cluster, 2, source);
        Snapshot published = cluster[source].Worker.Model!.Parts.Replica.Newest!;
        Assert.Equal((published.Version.Clock, 4, published.Length), (result.Clock, result.Step, result.Bytes));
        Assert.Equal((result.Clock, result.Step), (cluster[2].Worker.Ledgers.Version.Clock, cluster[2].Worker.Ledgers.Step));
        AssertNothingIsHeld(cluster);

        // From now on, it exchanges like any other worker.
        cluster.UpdateSend(2, 1);
        cluster.Run(Timeout);
        Assert.Equal(UpdateOutcome.Averaged, cluster.UpdateWait(2, 1).Outcome);
        Assert.Equal(5, cluster[2].Worker.Ledgers.Step);
    }

    [Fact]
    public void The_copied_model_is_consistent_while_the_source_keeps_training()
    {
        VirtualCluster cluster = Cluster(2, Large);
        cluster.Faults = _ => Slow;
        int published = 0;
        Step();

        BootstrapResult result = Join(cluster, 1);

        Assert.True(published > 20, $"{published} steps");
        Assert.Equal([(float)result.Step], cluster.Model(1).Values().ToArray().Distinct());

        void Step()
        {
            cluster.Model(0).Values().Fill(++published);
            cluster.UpdateSend(0, 1);
            cluster.UpdateWait(0, 1, _ => cluster.After(TimeSpan.FromMilliseconds(1), Step));
        }
    }

    [Fact]
    public void Without_a_source_each_worker_starts_from_its_own_model_at_once()
    {
        VirtualCluster cluster = Cluster(3, 3);
        var results = new BootstrapResult?[3];
        for (int i = 0; i < 3; i++)
        {
            int worker = i;
            cluster.Model(i).Values().Fill(i + 1);
            cluster.Bootstrap(i, Wait, r => results[worker] = r);
        }

        cluster.Run(TimeSpan.FromSeconds(1));

        Assert.All(results, r => Assert.False(r!.Value.HasModel));
        Assert.All(results, r => Assert.EndsWith("has not shared any parameters yet", r!.Value.Reason, StringComparison.Ordinal));
        Assert.Equal([1f, 2f, 3f], Enumerable.Range(0, 3).Select(i => cluster.Model(i).Values()[0]));
        Assert.All(
            Enumerable.Range(0, 3),
            i => Assert.Equal((0.0, 0L), (cluster[i].Worker.Ledgers.Version.Clock, cluster[i].Worker.Ledgers.Step)));
    }

    [Fact]
    public void A_single_worker_starts_from_its_own_model() => Assert.Equal("this worker has no peers", Join(Cluster(1, 3), 0).Reason);

    /// <summary>The same worker can try again after no peer had a model.</summary>
    [Fact]
    public void A_failed_state_transfer_can_be_retried()
    {
        VirtualCluster cluster = Cluster(2, 3);
        Assert.False(Join(cluster, 1).HasModel);
        Train(cluster, [0], steps: 1);
        Assert.True(Join(cluster, 1).HasModel);
    }

    [Theory]
    [InlineData("cut")]
    [InlineData("damaged")]
    [InlineData("silent")]
    public void A_joiner_retries_after_a_connection_failure(string how)
    {
        VirtualCluster cluster = Cluster(2, Large);
        Train(cluster, [0], steps: 1);
        int connections = 0;
        cluster.Faults = _ => connections++ > 0 ? Slow : how switch
        {
            "cut" => Slow with { CutAt = 500_000 },
            "damaged" => Slow with { DamagedAt = 500_000 },
            _ => Slow with { SilentFrom = 500_000 },
        };

        Assert.True(Join(cluster, 1).HasModel);

        AssertHas(cluster, 1, 0);
        AssertNothingIsHeld(cluster);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_joiner_switches_sources_if_one_dies_mid_transfer(bool silently)
    {
        VirtualCluster cluster = Cluster(3, Large);
        Train(cluster, [0, 1], steps: 1);
        cluster.Faults = _ => Slow;
        int dead = -1;
        cluster.After(TimeSpan.FromMilliseconds(15), () =>
        {
            dead = cluster[0].Worker.Model!.Parts.Replica.Newest!.IsLeased ? 0 : 1;
            Assert.True(cluster[dead].Worker.Model!.Parts.Replica.Newest!.IsLeased);
            cluster.Kill(dead, silently);
        });

        BootstrapResult result = Join(cluster, 2);

        Assert.Equal($"w{1 - dead}", result.Peer);
        AssertHas(cluster, 2, 1 - dead);
    }

    [Fact]
    public void A_source_restarted_mid_transfer_sends_its_whole_new_model()
    {
        VirtualCluster cluster = Cluster(2, Large);
        Train(cluster, [0], steps: 1);
        cluster.Faults = _ => Slow;
        cluster.After(TimeSpan.FromMilliseconds(15), () =>
        {
            cluster.Restart(0);
            cluster.Model(0).Values().Fill(7);
            cluster.UpdateSend(0, 1);
        });

        Assert.True(Join(cluster, 1).HasModel);

        Assert.Equal([7f], cluster.Model(1).Values().ToArray().Distinct());
    }

    [Fact]
    public void Concurrent_joiners_all_get_a_model_from_a_source_that_serves_one_at_a_time()
    {
        const int joiners = 8;
        VirtualCluster cluster = Cluster(1 + joiners, Large, o => o with { MaxServes = 1 });
        Train(cluster, [0], steps: 1);
        cluster.Faults = _ => Slow;
        var results = new List<BootstrapResult>();
        for (int i = 1; i <= joiners; i++)
            cluster.Bootstrap(i, Wait, results.Add);

        cluster.Run(TimeSpan.FromSeconds(20));

        Assert.Equal(joiners, results.Count);
        Assert.All(results, r => Assert.True(r.HasModel, r.Reason));
        AssertNothingIsHeld(cluster);
    }

    /// <summary>The joiner may have lost its power, or be started again.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_dead_joiner_is_dropped_and_the_next_is_served(bool silently)
    {
        VirtualCluster cluster = Cluster(2, Large, o => o with { MaxServes = 1 });
        Train(cluster, [0], steps: 1);
        cluster.Faults = _ => Slow;
        cluster.Bootstrap(1, Wait, _ => Assert.Fail("it was killed"));
        cluster.Run(TimeSpan.FromMilliseconds(15));
        Assert.True(cluster[0].Worker.Model!.Parts.Replica.Newest!.IsLeased);
        cluster.Kill(1, silently);
        cluster.Restart(1);

        TimeSpan start = cluster.Now;
        Assert.True(Join(cluster, 1).HasModel);

        Assert.InRange(cluster.Now - start, TimeSpan.Zero, silently ? 3 * Timeout : Timeout);
        AssertNothingIsHeld(cluster);
    }

    [Fact]
    public void An_unresponsive_source_is_tried_three_times()
    {
        VirtualCluster cluster = Cluster(2, 3);
        Train(cluster, [0], steps: 1);
        cluster.Restart(1);
        cluster.Faults = _ => new() { SilentFrom = 0 };
        TimeSpan began = cluster.Now;

        BootstrapResult result = Join(cluster, 1);

        Assert.False(result.HasModel);
        Assert.Contains("did not respond", result.Reason, StringComparison.Ordinal);
        Assert.Equal(3, (int)((cluster.Now - began) / cluster.PeerTimeout));
        Assert.Equal(0, cluster[1].Worker.Ledgers.Step);
    }

    /// <summary>A tunnel or a mapped port accepts a connection even if nothing is behind it.</summary>
    [Theory]
    [InlineData("silent")]
    [InlineData("closed")]
    [InlineData("cut")]
    [InlineData("damaged")]
    public void A_joiner_uses_the_sources_connection_if_its_own_fails(string fault)
    {
        VirtualCluster cluster = Cluster(2, 3);
        Train(cluster, [0], steps: 1);
        cluster.Faults = _ => fault switch
        {
            "silent" => new() { SilentFrom = 0 },
            "closed" => new() { CutAt = 0 },
            "cut" => new() { CutAt = 50 },
            _ => new() { DamagedAt = 0 },
        };

        Assert.True(Join(cluster, 1).HasModel);
        AssertHas(cluster, 1, source: 0);
    }

    /// <summary>Correct workers never publish such a model, but a hostile one might, so the joiner checks.</summary>
    [Fact]
    public void A_joiner_rejects_a_non_finite_model()
    {
        VirtualCluster cluster = Cluster(2, Large);
        Train(cluster, [0], steps: 1);
        MemoryMarshal.Cast<byte, float>(cluster.Model(0).Layout.Pieces[^1].In(cluster[0].Worker.Model!.Parts.Replica.Newest!))[^1] =
            float.NaN;
        cluster.Model(1).Values().Fill(5);

        BootstrapResult result = Join(cluster, 1);

        Assert.False(result.HasModel);
        Assert.EndsWith("sent parameters with a NaN or an infinity", result.Reason, StringComparison.Ordinal);
        Assert.Equal(5, cluster.Model(1).Values()[0]);
    }

    /// <summary>It would become the round of the joiner.</summary>
    [Fact]
    public void An_invalid_round_is_not_copied()
    {
        VirtualCluster cluster = Cluster(2, 3);
        Train(cluster, [0], steps: 1);
        cluster[0].Worker.Model!.Parts.Replica.Newest!.Step = ulong.MaxValue;

        Assert.Contains("has the invalid step count", Join(cluster, 1).Reason, StringComparison.Ordinal);

        Assert.Equal(0, cluster[1].Worker.Ledgers.Step);
    }

    [Theory]
    [InlineData("the source is removed")]
    [InlineData("the joiner shuts down")]
    public void Removing_the_source_or_closing_aborts_a_state_transfer(string what)
    {
        VirtualCluster cluster = Cluster(2, Large);
        Train(cluster, [0], steps: 1);
        cluster.Faults = _ => Slow;
        cluster.After(TimeSpan.FromMilliseconds(15), () =>
        {
            if (what == "the source is removed")
                cluster[1].Worker.Endpoint.RemovePeer("w0");
            else
                cluster[1].Worker.Close();
        });

        TimeSpan start = cluster.Now;
        Assert.False(Join(cluster, 1).HasModel);
        Assert.InRange(cluster.Now - start, TimeSpan.Zero, 2 * Timeout);
    }

    internal static VirtualCluster Cluster(int workers, int parameters, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        var options = new DpwaOptions
        {
            Workers = [.. Enumerable.Range(0, workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
            Timeout = Timeout,
        };
        return new(change?.Invoke(options) ?? options, ParameterLayout.Flat(parameters), seed: 1);
    }

    private static void Train(VirtualCluster cluster, int[] workers, int steps)
    {
        foreach (int worker in workers)
        {
            Span<float> values = cluster.Model(worker).Values();
            for (int i = 0; i < values.Length; i++)
                values[i] = worker + i * 1e-7f;
        }

        for (int step = 0; step < steps; step++)
        {
            foreach (int worker in workers)
                cluster.UpdateSend(worker, 1);
            cluster.Run(TimeSpan.FromMilliseconds(20));
            foreach (int worker in workers)
                cluster.UpdateWait(worker, 1);
        }
    }

    private static BootstrapResult Join(VirtualCluster cluster, int worker)
    {
        BootstrapResult? result = null;
        cluster.Bootstrap(worker, Wait, r => result = r);
        while (result is null)
            Assert.True(cluster.RunNext());
        cluster.Run(TimeSpan.FromMilliseconds(10));
        return result.Value;
    }

    private static void AssertHas(VirtualCluster cluster, int worker, int source) => Assert.All(
        cluster.Model(worker).Layout.Pieces,
        piece => Assert.True(piece.In(cluster.Model(worker)).SequenceEqual(piece.In(cluster[source].Worker.Model!.Parts.Replica.Newest!))));

    private static void AssertNothingIsHeld(VirtualCluster cluster) =>
        Assert.False(cluster[0].Worker.Model!.Parts.Replica.Newest!.IsLeased);
}
