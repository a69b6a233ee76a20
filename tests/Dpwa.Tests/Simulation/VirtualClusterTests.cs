using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Simulation;

/// <summary>Tests the simulator itself. Other tests cover the workers that run in it.</summary>
public class VirtualClusterTests
{
    private static readonly DpwaOptions Options = new()
    {
        Method = "dpwa",
        Workers = [.. Enumerable.Range(0, 3).Select(i => new WorkerAddress($"w{i + 1}", "virtual", 45_000 + i))],
    };

    [Fact]
    [Slow]
    public void A_simulation_that_never_ends_fails_after_a_number_of_events()
    {
        var events = new EventQueue();
        Repeat();

        Assert.Throws<SimulationException>(() => events.Run(TimeSpan.Zero));

        void Repeat() => events.At(events.Now, EventPhase.Network, Repeat);
    }

    [Fact]
    public void A_worker_can_start_its_next_step_as_soon_as_its_wait_ends()
    {
        VirtualCluster cluster = Cluster();
        var results = new List<UpdateResult>();
        Step();
        while (results.Count < 20)
            Assert.True(cluster.RunNext());

        Assert.All(results, r => Assert.Equal(UpdateOutcome.Averaged, r.Outcome));
        Assert.Equal(20, cluster[0].Worker.Endpoint.Peers.Statuses(cluster.Now).Sum(p => p.Exchanges));

        void Step()
        {
            cluster.UpdateSend(1, 1);
            cluster.UpdateSend(2, 1);
            cluster.UpdateSend(0, 1);
            cluster.UpdateWait(0, 1, result =>
            {
                results.Add(result);
                if (results.Count < 20)
                    Step();
            });
        }
    }

    [Fact]
    public void Timeouts_do_not_fire_in_a_frozen_worker()
    {
        VirtualCluster cluster = Cluster();
        cluster.Freeze(1, true);
        cluster.Freeze(2, true);
        cluster.UpdateSend(0, 1);
        bool decided = false;
        cluster.UpdateWait(0, 1, _ => decided = true);
        cluster.Run(TimeSpan.FromMilliseconds(100));
        cluster.Freeze(0, true);
        cluster.Run(TimeSpan.FromMinutes(2));
        Assert.False(decided);
        cluster.Freeze(0, false);
        cluster.Run(TimeSpan.FromMinutes(1));
        Assert.True(decided);
    }

    [Fact]
    public void A_fetched_model_that_is_not_averaged_yet_does_not_block_publishing()
    {
        VirtualCluster cluster = Cluster();
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(2, 1);
        cluster.UpdateSend(0, 1);
        cluster.Run(TimeSpan.FromMilliseconds(100));
        for (int step = 0; step < 5; step++)
        {
            for (int worker = 1; worker <= 2; worker++)
            {
                cluster.UpdateSend(worker, 1);
                Assert.Equal((ulong)step + 2, cluster[worker].Worker.Model!.Parts.Replica.Newest!.Step);
            }
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_killed_worker_holds_no_lease_of_others(bool frozen)
    {
        VirtualCluster cluster = Cluster();
        cluster.Faults = _ => new() { Window = 4 };
        cluster.UpdateSend(1, 1);
        cluster.UpdateSend(2, 1);
        cluster.UpdateSend(0, 1);
        cluster.Run(TimeSpan.FromMilliseconds(5.5));
        Assert.True(
            cluster[1].Worker.Model!.Parts.Replica.Newest!.IsLeased || cluster[2].Worker.Model!.Parts.Replica.Newest!.IsLeased,
            "the scenario has a lease to lose");
        for (int i = 0; i < 3 && frozen; i++)
            cluster.Freeze(i, true);
        cluster.Run(TimeSpan.FromMilliseconds(100));

        cluster.Kill(0);
        for (int i = 1; i < 3; i++)
            cluster.Freeze(i, false);
        cluster.Run(TimeSpan.FromMinutes(5));

        Assert.False(cluster[1].Worker.Model!.Parts.Replica.Newest!.IsLeased || cluster[2].Worker.Model!.Parts.Replica.Newest!.IsLeased);
    }

    [Fact]
    public void The_same_seed_gives_the_same_run_and_another_seed_another()
    {
        Assert.Equal(Run(1), Run(1));
        Assert.NotEqual(Run(1), Run(2));

        static string Run(int seed)
        {
            VirtualCluster cluster = Cluster(seed);
            var peers = new List<string?>();
            for (int step = 0; step < 30; step++)
            {
                for (int i = 0; i < 3; i++)
                    cluster.UpdateSend(i, 1);
                for (int i = 0; i < 3; i++)
                    peers.Add(cluster.UpdateWait(i, 1).Peer);
            }

            return string.Join(' ', peers);
        }
    }

    private static VirtualCluster Cluster(int seed = 1)
    {
        var cluster = new VirtualCluster(Options, ParameterLayout.Flat(4), seed);
        for (int i = 0; i < 3; i++)
            cluster.Model(i).Values().Fill(i);
        return cluster;
    }
}
