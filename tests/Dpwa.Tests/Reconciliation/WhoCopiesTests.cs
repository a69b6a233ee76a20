using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Reconciliation;

/// <summary>Tests that four whole workers, with ten steps per second, do what the table in docs/internals/rules.md predicts.</summary>
public class WhoCopiesTests
{
    [Theory]
    [InlineData("ad-psgd", 1, 2, "")]
    [InlineData("ad-psgd", 0, 12, "w1")]
    [InlineData("gosgd", 2, 30, "w3")]
    [InlineData("dpwa", 1, 30, "")]
    public void A_worker_is_suspended(string method, int rank, int seconds, string expected)
    {
        using RelayedFleet fleet = Training(method);
        CutOff(fleet, rank, rank, seconds);
        fleet.Workers[rank].IsPaused = true;
        fleet.Cluster.Freeze(rank, frozen: true);
        fleet.Cluster.Run(TimeSpan.FromSeconds(seconds));
        fleet.Cluster.Freeze(rank, frozen: false);
        fleet.Workers[rank].IsPaused = false;
        Assert.Equal(expected, WorkersThatCopy(fleet));
    }

    [Theory]
    [Slow]
    [InlineData("ad-psgd", 3, 3, 9, "")]
    [InlineData("ad-psgd", 0, 0, 40, "w1")]
    [InlineData("gosgd", 3, 3, 8, "")] // It still takes its peers for lost when their first packet arrives.
    [InlineData("gosgd", 0, 0, 12, "")] // The first peer to get its packet seems far ahead of the others.
    [InlineData("gosgd", 3, 3, 35, "w4")]
    [InlineData("sparse", 2, 2, 12, "w3")]
    [InlineData("sparse", 0, 1, 40, "w3 w4")]
    public void Workers_train_on_while_they_are_cut_off(string method, int first, int last, int seconds, string expected)
    {
        using RelayedFleet fleet = Training(method);
        CutOff(fleet, first, last, seconds);
        Assert.Equal(expected, WorkersThatCopy(fleet));
    }

    [Fact]
    public void The_group_of_rank_0_loses_a_worker_during_a_partition()
    {
        using RelayedFleet fleet = Training("sparse");
        CutOff(fleet, first: 0, last: 1, seconds: 40);
        fleet.Cluster.Kill(1, silently: true);
        Assert.Equal("w1", WorkersThatCopy(fleet));
    }

    [Fact]
    public void A_worker_returns_when_only_the_relay_is_left()
    {
        using RelayedFleet fleet = Training("sparse", usesRelay: true);
        CutOff(fleet, first: 3, last: 3, seconds: 45);
        fleet.Cluster.Run(TimeSpan.FromSeconds(30));
        for (int rank = 0; rank < 3; rank++)
            fleet.Cluster.Kill(rank, silently: true);
        Assert.Equal("w4", WorkersThatCopy(fleet));
    }

    /// <summary>Returns four workers that have trained together for 20 s, and are far from the end of their plan.</summary>
    private static RelayedFleet Training(string method, bool usesRelay = false)
    {
        var fleet = new RelayedFleet(4, method, keeps: usesRelay, isBehindNat: usesRelay) { HasToken = usesRelay, Steps = 10_000 };
        fleet.StartAll();
        fleet.Cluster.Run(TimeSpan.FromSeconds(20));
        return fleet;
    }

    private static void CutOff(RelayedFleet fleet, int first, int last, int seconds) =>
        fleet.Partitions.Add(new NetworkPartition(first, last, fleet.Cluster.Now, fleet.Cluster.Now + TimeSpan.FromSeconds(seconds)));

    /// <summary>Runs until a minute after the outage, and returns the names of the workers whose models were replaced.</summary>
    private static string WorkersThatCopy(RelayedFleet fleet)
    {
        fleet.Cluster.Run(fleet.Partitions[0].To + TimeSpan.FromMinutes(1) - fleet.Cluster.Now);
        IEnumerable<PollingWorker> replaced = fleet.Workers.Where(worker => worker.Dpwa.Status.Decisions.StateTransferSource is not null);
        return string.Join(' ', replaced.Select(worker => worker.Name));
    }
}
