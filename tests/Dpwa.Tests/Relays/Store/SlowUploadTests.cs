using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays.Store;

/// <summary>Tests spot machines on which one upload of the model takes hundreds of steps, in virtual time.</summary>
public sealed class SlowUploadTests
{
    private const string Copied = nameof(LogMessages.CopiedModel);
    private const int UploadSteps = 300, Length = 200_000;

    private static readonly TimeSpan Upload = UploadSteps * PollingWorker.StepTime;
    private static readonly double Rate = sizeof(float) * Length / Upload.TotalSeconds;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void The_first_copy_takes_less_than_one_upload_and_gossip_goes_on(bool isBehindNat)
    {
        using RelayedFleet fleet = SlowFleet(workers: 3, isBehindNat);
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => fleet.Relay.RelayStore!.FirstCopy > 0.7);
        double rateDuringCopy = SendRateOf(workers[0]);

        fleet.RunUntil(() => fleet.Saved.Run > 0);

        Assert.InRange(fleet.Cluster.Now, Upload / 3, Upload);
        Assert.NotEmpty(fleet.Logs.Of(nameof(LogMessages.RelayLacksFirstCopy)));
        fleet.Cluster.Run(Upload / 2);
        Assert.InRange(rateDuringCopy / SendRateOf(workers[0]), 0.15, 0.5);
        Assert.Null(fleet.Relay.RelayStore!.FirstCopy);
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.LinkIsSlow)));
    }

    [Fact]
    public void Workers_that_have_missed_the_first_steps_send_parts_of_the_first_copy_too()
    {
        using RelayedFleet fleet = SlowFleet(workers: 3);
        PollingWorker first = fleet.Start(0);
        fleet.RunUntil(() => first.StepsTaken == 28);
        fleet.Start(1);
        fleet.Start(2);

        fleet.RunUntil(() => fleet.Saved.Run > 0);

        Assert.InRange(fleet.Cluster.Now, Upload / 3, 0.8 * Upload);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    public void The_first_copy_goes_on_with_whichever_source_is_left(int survivor)
    {
        using RelayedFleet fleet = SlowFleet(workers: 3);
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => fleet.Relay.RelayStore!.FirstCopy > 0.6);
        TimeSpan lostAt = fleet.Cluster.Now;

        foreach (PollingWorker lost in workers.Where(worker => worker.Rank != survivor))
            fleet.Cluster.Kill(lost.Rank, silently: true);
        fleet.RunUntil(() => fleet.Saved.Run > 0);

        Assert.InRange(fleet.Cluster.Now - lostAt, TimeSpan.Zero, Upload);
        workers[survivor].IsPaused = true;
        fleet.Cluster.Run(2 * RelayedFleet.Interval);

        // The relay has got the last packets of the lost workers, but has not forwarded all of them.
        int differing = AnchorOf(workers[survivor]).Zip(fleet.ReadFile().Weights).Count(pair => pair.First != pair.Second);
        Assert.InRange(differing, 0, Length / 20);
        Assert.Single(fleet.Logs.Of(Copied));
    }

    [Theory]
    [InlineData(true, 0.5)]
    [InlineData(false, 1)]
    public void A_joiner_gets_most_of_the_upload_of_its_sources(bool keeps, double uploads)
    {
        using RelayedFleet fleet = SlowFleet(workers: 3, keeps: keeps);
        fleet.Start(0);
        fleet.Start(1);
        fleet.Cluster.Run(2 * Upload);
        fleet.Cluster.Network.SetRate(2, 10 * Rate);
        TimeSpan began = fleet.Cluster.Now;

        PollingWorker joiner = fleet.Start(2);
        fleet.RunUntil(() => joiner.StepsTaken > 0);

        Assert.True(joiner.Joined!.Value.HasModel);
        Assert.InRange(fleet.Cluster.Now - began, TimeSpan.Zero, uploads * Upload);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_joiner_keeps_what_it_has_downloaded_if_a_source_is_lost(int lost)
    {
        using RelayedFleet fleet = SlowFleet(workers: 3, keeps: false);
        fleet.Start(0);
        fleet.Start(1);
        fleet.Cluster.Run(Upload);
        fleet.Cluster.Network.SetRate(2, 10 * Rate);
        PollingWorker joiner = fleet.Start(2);
        fleet.Cluster.Run(Upload / 2);
        Assert.Equal(0, joiner.StepsTaken);
        TimeSpan lostAt = fleet.Cluster.Now;

        fleet.Cluster.Kill(lost);
        fleet.RunUntil(() => joiner.StepsTaken > 0);

        Assert.InRange(fleet.Cluster.Now - lostAt, TimeSpan.Zero, 0.9 * Upload);
        Assert.InRange(joiner.FirstWeights!.Average() / AnchorOf(fleet.Workers[1 - lost]).Average(), 0.95, 1.01);
    }

    [Fact]
    public void A_joiner_that_sees_the_last_model_vanish_does_not_begin_again()
    {
        using RelayedFleet fleet = SlowFleet(workers: 2, keeps: false);
        fleet.Start(0);
        fleet.Cluster.Run(2 * Upload);
        PollingWorker joiner = fleet.Start(1);
        fleet.Cluster.Run(Upload / 3);

        fleet.Cluster.Kill(0);
        fleet.RunUntil(() => joiner.HasEnded || joiner.StepsTaken > 0);

        Assert.Contains("has already made progress, but no peer or relay has its model", joiner.Error);
    }

    [Fact]
    public void A_lone_worker_keeps_the_relay_current_and_trains_as_one_process()
    {
        using RelayedFleet fleet = SlowFleet(workers: 2);
        PollingWorker only = fleet.Start(0);
        fleet.Cluster.Run(4 * Upload);

        fleet.LoseAll();

        KeptModel kept = fleet.ReadFile();
        Assert.Single(fleet.Logs.Of(Copied));
        Assert.InRange(kept.Ledger.ContainedSteps, only.StepsTaken - 25, only.StepsTaken);
        Assert.InRange(kept.Weights.Average() / only.Weights.Average(), 0.9, 1);
        float[] alone = new float[Length];
        for (int step = 0; step < only.StepsTaken; step++)
            only.Train(alone);
        Assert.Equal(alone, only.Weights);
    }

    [Fact]
    public void Weights_that_a_program_has_swapped_in_are_not_left_with_the_relay()
    {
        using var fleet = new RelayedFleet(workers: 2);
        PollingWorker only = fleet.Start(0);
        fleet.RunUntil(() => only.StepsTaken == 100);
        only.IsPaused = true;
        fleet.Cluster.Run(RelayedFleet.Interval);
        float mean = only.Weights.Average();

        Array.Fill(only.Weights, -7);
        Assert.True(only.Dpwa.Worker.TryUndoChanges());
        only.Exit = (Breaks: true, IsPreempted: true);
        fleet.RunUntil(() => fleet.Saved.IsMerged);

        Assert.InRange(fleet.ReadFile().Weights.Average() / mean, 0.9, 1);
    }

    [Fact]
    public void The_relay_records_when_its_weights_have_last_changed()
    {
        using var fleet = new RelayedFleet(workers: 2);
        fleet.StartAll();
        fleet.Cluster.Run(4 * RelayedFleet.Interval);
        DateTimeOffset lostAt = fleet.Relay.Endpoint.Time.GetUtcNow();
        fleet.LoseAll();
        fleet.Cluster.Run(TimeSpan.FromMinutes(1));

        Assert.InRange((fleet.File.TryDescribe()!.WeightsTime!.Value - lostAt).TotalSeconds, -2, 2);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_preempted_worker_passes_its_updates_on_over_a_long_line(bool isBehindNat)
    {
        using var fleet = new RelayedFleet(workers: 4, isBehindNat: isBehindNat, ping: 0.08) { Length = 275_000 };
        PollingWorker[] workers = fleet.StartAll();
        Array.ForEach(workers, worker => fleet.Cluster.Network.SetRate(worker.Rank, 2.5e6));

        foreach (PollingWorker worker in workers[1..])
        {
            fleet.Cluster.Run(2 * RelayedFleet.Interval);
            worker.Exit = (Breaks: true, IsPreempted: true);
            fleet.RunUntil(() => worker.HasEnded);
            fleet.Cluster.Kill(worker.Rank);
        }

        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.CannotHandOver)));
    }

    [Theory]
    [InlineData(20, true)]
    [InlineData(60, false)]
    public void A_worker_with_a_rank_trains_only_once_it_has_reached_the_run(int secondsCutOff, bool trains)
    {
        using var fleet = new RelayedFleet(workers: 2, keeps: false);
        fleet.Partitions.Add(new(0, 0, TimeSpan.Zero, TimeSpan.FromSeconds(secondsCutOff)));
        var rank = new HeldRank
        {
            Lost = new TaskCompletionSource().Task,
            Stopped = new TaskCompletionSource<string>().Task,
            Report = _ => { },
            ExpectsContact = true,
        };

        PollingWorker worker = fleet.Start(0, options => options with { HeldRank = rank });
        fleet.RunUntil(() => worker.HasEnded || worker.StepsTaken > 0);

        Assert.InRange(fleet.Cluster.Now.TotalSeconds, 20, 60);
        Assert.Equal(trains, worker.StepsTaken > 0);
        Assert.Equal(!trains, worker.Error?.Contains("lower the MTU", StringComparison.Ordinal) is true);
    }

    private static RelayedFleet SlowFleet(int workers, bool isBehindNat = true, bool keeps = true)
    {
        var fleet = new RelayedFleet(workers, isBehindNat: isBehindNat, keeps: keeps) { Length = Length, Steps = 2000 };
        for (int rank = 0; rank < workers; rank++)
            fleet.Cluster.Network.SetRate(rank, Rate);
        return fleet;
    }

    private static double SendRateOf(PollingWorker worker) => worker.Dpwa.Status.Decisions.SendRate;

    private static float[] AnchorOf(PollingWorker worker) => KeptModel.WeightsOf(worker.Dpwa.Worker.Parts.Model!.Parts.Replica.Newest!);
}
