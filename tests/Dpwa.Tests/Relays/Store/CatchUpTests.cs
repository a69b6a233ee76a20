using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays.Store;

/// <summary>Tests a worker that trains on while it is offline, and returns to a relay that has a far better model.</summary>
public sealed class CatchUpTests
{
    private const int Home = 3;

    [Theory]
    [InlineData("sparse", 200)]
    [InlineData("ad-psgd", 80)]
    [InlineData("gosgd", 80)]
    [InlineData("dpwa", 40)] // Each pull halves the step that has just been taken.
    public void A_worker_whose_peers_are_lost_continues_from_the_relay(string method, float minWeight)
    {
        using var fleet = new RelayedFleet(workers: 4, method);
        PollingWorker[] workers = TrainApart(fleet, home => home);
        Array.ForEach(workers[..Home], worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        fleet.RunUntil(() => workers[Home].HasEnded);

        Assert.Single(fleet.Logs.Of(nameof(LogMessages.StepsDiscarded))).AssertIs(nameof(LogMessages.StepsDiscarded), ("Peer", "relay"));
        Assert.Equal(RunOutcome.Completed, workers[Home].Result!.Summary.Outcome);

        // The lost workers have trained their own weights, of which this one had seen only the first steps.
        Assert.InRange(workers[Home].Weights[0], minWeight, float.MaxValue);
        Assert.InRange(workers.Sum(worker => worker.StepsTaken) / (4.0 * fleet.Steps), 1.1, 1.35);

        // The summary credits them with the steps in the relay's model, which is at most two intervals old.
        Assert.InRange(workers[Home].Result!.Summary.Workers[0].Steps, workers[0].StepsTaken - 100, workers[0].StepsTaken);
    }

    [Fact]
    public void If_the_first_request_fails_the_relay_is_soon_asked_again()
    {
        using var fleet = new RelayedFleet(workers: 4);
        PollingWorker[] workers = TrainApart(fleet, home => home with { ExchangeDeadline = TimeSpan.FromMinutes(10) });
        Array.ForEach(workers[..Home], worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        fleet.RunUntil(() => workers[Home].Dpwa.Worker.Parts.Relays!.BestModel?.Progress.Amount > 1000);
        fleet.Partitions.Add(new(Home, Home, fleet.Cluster.Now, fleet.Cluster.Now + TimeSpan.FromSeconds(10)));
        fleet.RunUntil(() => workers[Home].HasTrained);

        Assert.Single(fleet.Logs.Of(nameof(LogMessages.StepsDiscarded)));
    }

    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    public void A_peer_that_survives_is_preferred_to_the_relay(string method)
    {
        using var fleet = new RelayedFleet(workers: 4, method);
        PollingWorker[] workers = TrainApart(fleet, home => home);
        Array.ForEach(workers[1..Home], worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        fleet.RunUntil(() => workers[Home].HasEnded);

        Assert.Single(fleet.Logs.Of(nameof(LogMessages.StepsDiscarded))).AssertIs(nameof(LogMessages.StepsDiscarded), ("Peer", "w1"));
    }

    [Fact]
    public void With_bootstrap_none_the_worker_keeps_its_model()
    {
        using var fleet = new RelayedFleet(workers: 4);
        PollingWorker[] workers = TrainApart(fleet, home => home with { Bootstrap = BootstrapSource.None });
        Array.ForEach(workers[..Home], worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        fleet.RunUntil(() => workers[Home].HasTrained);

        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.StepsDiscarded)));
    }

    [Fact]
    public void The_relay_does_not_undo_a_rollback_that_it_has_missed()
    {
        using var fleet = new RelayedFleet(workers: 4);
        PollingWorker[] workers = TrainApart(fleet, home => home);
        workers[Home].Dpwa.Worker.Handover.Rollback.Origin = 1;
        Array.ForEach(workers[..Home], worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        fleet.RunUntil(() => workers[Home].HasTrained);

        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.StepsDiscarded)));
    }

    /// <summary>Cuts the last worker off for 400 steps, and returns shortly before its connection does.</summary>
    private static PollingWorker[] TrainApart(RelayedFleet fleet, Func<DpwaOptions, DpwaOptions> changeHome)
    {
        PollingWorker[] workers = [fleet.Start(0), fleet.Start(1), fleet.Start(2), fleet.Start(Home, changeHome)];
        fleet.RunUntil(() => workers[Home].StepsTaken >= 60);
        TimeSpan outage = 400 * PollingWorker.StepTime;
        fleet.Partitions.Add(new(Home, Home, fleet.Cluster.Now, fleet.Cluster.Now + outage));
        fleet.Cluster.Run(0.95 * outage);
        return workers;
    }
}
