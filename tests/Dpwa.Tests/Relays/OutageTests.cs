using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Simulation;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays;

/// <summary>Tests relays and outages in virtual time.</summary>
public sealed class OutageTests : IDisposable
{
    private const int Steps = 100, FirstRelay = 3, SecondRelay = 4;

    private static readonly TimeSpan StepTime = PollingWorker.StepTime, Outage = new DpwaOptions().OutageTimeout;

    private readonly TemporaryFolder _folder = new();

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("sparse")]
    public void Workers_behind_NAT_continue_through_the_second_relay_when_the_first_is_lost(string method)
    {
        using RelayedFleet fleet = WithTwoRelays(method);
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Workers[0].Dpwa.Progress > 0.3);
        Assert.Equal(0, fleet.Relays[1].BytesForwarded);

        fleet.Cluster.Kill(FirstRelay, silently: true);
        RunToEnd(fleet);

        AssertOneModel(fleet.Workers);
        Assert.True(fleet.Relays[1].BytesForwarded > 0);
        Assert.Equal(3, fleet.Logs.Of(nameof(LogMessages.RelayLost)).Length);
    }

    [Fact]
    public void Workers_that_can_reach_each_other_send_nothing_through_the_relay()
    {
        using RelayedFleet fleet = WithTwoRelays(isBehindNat: false);
        fleet.StartAll();

        RunToEnd(fleet);

        AssertOneModel(fleet.Workers);
        Assert.Equal(0, fleet.Relay.BytesForwarded);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_worker_that_exits_delays_nobody_and_one_that_falls_silent_delays_only_the_end(bool silently)
    {
        using RelayedFleet fleet = WithTwoRelays();
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Workers[0].Dpwa.Progress > 0.8);
        TimeSpan killedAt = fleet.Cluster.Now;

        fleet.Cluster.Kill(2, silently);
        fleet.RunUntil(() => fleet.Workers[0].HasTrained);
        Assert.InRange(fleet.Cluster.Now - killedAt, TimeSpan.Zero, Steps * StepTime / 2);
        RunToEnd(fleet);

        Assert.Equal(silently, fleet.Cluster.Now - killedAt > 0.9 * Outage);
        Assert.Equal(silently ? Contribution.Silent : Contribution.Gone, fleet.Workers[0].Result!.Summary.Workers[2].Contribution);
        AssertOneModel(fleet.Workers[..2]);
    }

    [Fact]
    public void Workers_that_lose_their_relays_keep_their_work_and_merge_it_after_a_restart()
    {
        using RelayedFleet fleet = WithTwoRelays();
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Workers[0].Dpwa.Progress > 0.5);
        fleet.Cluster.Kill(FirstRelay);
        fleet.Cluster.Kill(SecondRelay);
        RunToEnd(fleet);

        Assert.InRange(fleet.Cluster.Now, Outage, 2 * Outage);
        Assert.Contains("lost its only route to w2, w3", fleet.Workers[0].Error);
        Assert.All(fleet.Workers, worker =>
            Assert.Contains(Assert.Single(Directory.GetFiles(_folder.Location, $"*-{worker.Name}.*")), worker.Error));
        float[] mean = [.. Enumerable.Range(0, fleet.Length).Select(i => fleet.Workers.Average(worker => worker.Weights[i]))];

        fleet.Workers.ForEach(worker => fleet.Cluster.Kill(worker.Rank));
        fleet.StartRelay();
        List<PollingWorker> again = [];
        for (int rank = 0; rank < 3; rank++)
        {
            again.Add(fleet.Start(rank));
            fleet.Cluster.Run(Outage / 4);
        }

        RunToEnd(fleet);

        AssertOneModel(again);
        Assert.All(again, worker => Assert.Equal(0, worker.StepsTaken));
        Assert.Equal(mean, again[0].Weights, (one, other) => Math.Abs(one - other) < 1e-3);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Workers_that_have_met_no_peer_do_not_finish_without_their_relay(bool returns)
    {
        using RelayedFleet fleet = WithTwoRelays();
        fleet.StartAll();
        fleet.Cluster.Kill(FirstRelay);
        fleet.Cluster.Kill(SecondRelay);
        fleet.Cluster.Run(Outage / 2);
        Assert.All(fleet.Workers, worker => Assert.True(worker is { HasTrained: true, HasEnded: false }));

        if (returns)
            fleet.StartRelay();
        RunToEnd(fleet);

        Assert.Equal(returns ? 0 : 3, fleet.Workers.Count(worker => worker.Error?.Contains("lost its only route") is true));
        Assert.Equal(returns ? 1 : 0, fleet.Workers.Count(worker => worker.Result?.Saves is true));
        Assert.Equal(returns ? 1 : 3, fleet.Workers.Select(worker => string.Join(' ', worker.Weights)).Distinct().Count());
    }

    [Fact]
    public void Without_an_outage_timeout_each_of_them_finishes_alone()
    {
        using RelayedFleet fleet = WithTwoRelays();
        fleet.StartAll(options => options with { OutageTimeout = TimeSpan.Zero });
        fleet.RunUntil(() => fleet.Workers[0].Dpwa.Progress > 0.5);
        fleet.Cluster.Kill(FirstRelay);
        fleet.Cluster.Kill(SecondRelay);

        RunToEnd(fleet);

        Assert.All(fleet.Workers, worker => Assert.Equal(0, worker.Result!.Merged));
    }

    [Fact]
    public void The_survivor_of_two_finishes_and_warns_that_the_other_may_have_done_so_too()
    {
        using RelayedFleet fleet = WithoutRelay();
        fleet.StartAll();
        fleet.RunUntil(() => fleet.Workers[0].Dpwa.Progress > 0.5);
        fleet.Partitions.Add(new NetworkPartition(1, 1, fleet.Cluster.Now, TimeSpan.MaxValue));

        RunToEnd(fleet);

        Assert.InRange(fleet.Cluster.Now, Outage, 2 * Outage);
        Assert.All(fleet.Workers, worker => Assert.Equal(RunOutcome.Completed, worker.Result!.Summary.Outcome));
        Assert.Contains("w2 may have finished the run too", $"{fleet.Workers[0].Result!.Summary}");
        Assert.Equal(2, fleet.Logs.Of(nameof(LogMessages.WaitsForSilent)).Length);
    }

    [Theory]
    [InlineData(4)]
    [InlineData(14)]
    public void A_final_merge_transfer_keeps_its_progress_through_an_outage(int secondsIntoMerge)
    {
        const int bytesPerSecond = 100_000, secondsPerModel = 10;
        using RelayedFleet fleet = WithoutRelay();
        fleet.Length = secondsPerModel * bytesPerSecond / sizeof(float);
        fleet.Cluster.Network.SetRate(0, bytesPerSecond);
        fleet.Cluster.Network.SetRate(1, bytesPerSecond);
        fleet.StartAll(options => options with { FetchProbability = 0 });
        fleet.RunUntil(() => fleet.Workers.All(worker => worker.HasTrained));
        TimeSpan from = fleet.Cluster.Now + TimeSpan.FromSeconds(secondsIntoMerge);
        fleet.Partitions.Add(new NetworkPartition(1, 1, from, from + TimeSpan.FromMinutes(2)));

        RunToEnd(fleet);

        AssertOneModel(fleet.Workers);
        Assert.InRange(fleet.Workers.Sum(worker => worker.Dpwa.Status.BytesSent), 0, 2.3 * secondsPerModel * bytesPerSecond);
    }

    [Fact]
    public void A_worker_that_starts_after_the_end_does_not_train_the_run_again()
    {
        using RelayedFleet fleet = WithTwoRelays();
        fleet.StartAll();
        RunToEnd(fleet);
        fleet.Relay.Admission.End = new(RankAction.Complete, Rank: 0);
        fleet.Workers.ForEach(worker => fleet.Cluster.Kill(worker.Rank));

        PollingWorker late = fleet.Start(1);
        RunToEnd(fleet);

        MergeResult result = late.Result!;
        Assert.Equal((RunOutcome.AlreadyEnded, "w1", false), (result.Summary.Outcome, result.Summary.SavedBy, result.Saves));
        Assert.InRange(late.StepsTaken, 0, Steps / 5);
    }

    public void Dispose() => _folder.Dispose();

    private static void AssertOneModel(IReadOnlyList<PollingWorker> workers) => Assert.All(workers, worker =>
    {
        Assert.Null(worker.Error);
        Assert.Equal((RunOutcome.Completed, workers.Count - 1), (worker.Result!.Summary.Outcome, worker.Result.Merged));
        Assert.Equal(workers[0].Weights, worker.Weights);
    });

    private static void RunToEnd(RelayedFleet fleet) => fleet.RunUntil(() => fleet.Workers.All(worker => worker.HasEnded));

    private static RelayedFleet WithoutRelay() =>
        new(2, "ad-psgd", keeps: false, isBehindNat: false, relays: 0) { Length = 8, Steps = Steps };

    private RelayedFleet WithTwoRelays(string method = "ad-psgd", bool isBehindNat = true)
    {
        var fleet = new RelayedFleet(3, method, keeps: false, isBehindNat, relays: 2) { Length = 8, Steps = Steps };
        fleet.Cluster.RescueFolder = _folder.Location;
        return fleet;
    }
}
