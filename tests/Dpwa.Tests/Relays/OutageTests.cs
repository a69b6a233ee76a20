using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays;

/// <summary>Tests relays and outages in virtual time. Each step of a worker adds 1 to a weight of its own.</summary>
public sealed class OutageTests : IDisposable
{
    private const int Steps = 100, FirstRelay = 3, SecondRelay = 4;

    private static readonly TimeSpan StepTime = PollingWorker.StepTime, Outage = new DpwaOptions().OutageTimeout;

    private readonly TemporaryFolder _folder = new();
    private readonly List<NetworkPartition> _partitions = [];
    private readonly List<PollingWorker> _workers = [];
    private readonly RecordingLogs _logs = new();
    private DpwaOptions _options = new DpwaOptions { Method = "ad-psgd", Policies = new() { OutlierFilter = false } }.Workers(5);
    private VirtualCluster _cluster = null!;
    private int _length = 8;

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("sparse")]
    public void Workers_behind_NAT_continue_through_the_second_relay_when_the_first_is_lost(string method)
    {
        _options = _options with { Method = method };
        (_, Relay second) = StartWithRelays();
        RunUntil(() => _workers[0].Dpwa.Progress > 0.3);
        Assert.Equal(0, second.BytesForwarded);

        _cluster.Kill(FirstRelay, silently: true);
        RunToEnd();

        AssertOneModel(_workers);
        Assert.True(second.BytesForwarded > 0);
        Assert.Equal(3, _logs.Of(nameof(LogMessages.RelayLost)).Length);
    }

    [Fact]
    public void Workers_that_can_reach_each_other_send_nothing_through_the_relay()
    {
        (Relay relay, _) = StartWithRelays(behindRouters: false);

        RunToEnd();

        AssertOneModel(_workers);
        Assert.Equal(0, relay.BytesForwarded);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_worker_that_exits_delays_nobody_and_one_that_falls_silent_delays_only_the_end(bool silently)
    {
        StartWithRelays();
        RunUntil(() => _workers[0].Dpwa.Progress > 0.8);
        TimeSpan killedAt = _cluster.Now;

        _cluster.Kill(2, silently);
        RunUntil(() => _workers[0].HasTrained);
        Assert.InRange(_cluster.Now - killedAt, TimeSpan.Zero, Steps * StepTime / 2);
        RunToEnd();

        Assert.Equal(silently, _cluster.Now - killedAt > 0.9 * Outage);
        Assert.Equal(silently ? Contribution.Silent : Contribution.Gone, _workers[0].Result!.Summary.Workers[2].Contribution);
        AssertOneModel(_workers[..2]);
    }

    [Fact]
    public void Workers_that_lose_their_relays_keep_their_work_and_merge_it_after_a_restart()
    {
        StartWithRelays();
        RunUntil(() => _workers[0].Dpwa.Progress > 0.5);
        _cluster.Kill(FirstRelay);
        _cluster.Kill(SecondRelay);
        RunToEnd();

        Assert.InRange(_cluster.Now, Outage, 2 * Outage);
        Assert.Contains("lost its only route to w2, w3", _workers[0].Error);
        Assert.All(_workers, worker =>
            Assert.Contains(Assert.Single(Directory.GetFiles(_folder.Location, $"*-{worker.Name}.*")), worker.Error));
        float[] mean = [.. Enumerable.Range(0, _length).Select(i => _workers.Average(worker => worker.Weights[i]))];

        _workers.ForEach(worker => _cluster.Kill(worker.Rank));
        StartRelay(FirstRelay);
        List<PollingWorker> again = [];
        for (int rank = 0; rank < 3; _cluster.Run(Outage / 4), rank++)
            again.Add(Start(rank, WithRelays(rank)));
        RunToEnd();

        AssertOneModel(again);
        Assert.All(again, worker => Assert.Equal(0, worker.StepsTaken));
        Assert.Equal(mean, again[0].Weights, (one, other) => Math.Abs(one - other) < 1e-3);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Workers_that_have_met_no_peer_do_not_finish_without_their_relay(bool returns)
    {
        StartWithRelays();
        _cluster.Kill(FirstRelay);
        _cluster.Kill(SecondRelay);
        _cluster.Run(Outage / 2);
        Assert.All(_workers, worker => Assert.True(worker is { HasTrained: true, HasEnded: false }));

        if (returns)
            StartRelay(FirstRelay);
        RunToEnd();

        Assert.Equal(returns ? 0 : 3, _workers.Count(worker => worker.Error?.Contains("lost its only route") is true));
        Assert.Equal(returns ? 1 : 0, _workers.Count(worker => worker.Result?.Saves is true));
        Assert.Equal(returns ? 1 : 3, _workers.Select(worker => string.Join(' ', worker.Weights)).Distinct().Count());
    }

    [Fact]
    public void Without_an_outage_timeout_each_of_them_finishes_alone()
    {
        _options = _options with { OutageTimeout = TimeSpan.Zero };
        StartWithRelays();
        RunUntil(() => _workers[0].Dpwa.Progress > 0.5);
        _cluster.Kill(FirstRelay);
        _cluster.Kill(SecondRelay);

        RunToEnd();

        Assert.All(_workers, worker => Assert.Equal(0, worker.Result!.Merged));
    }

    [Fact]
    public void The_survivor_of_two_finishes_and_warns_that_the_other_may_have_done_so_too()
    {
        StartPair();
        RunUntil(() => _workers[0].Dpwa.Progress > 0.5);
        _partitions.Add(new(1, 1, _cluster.Now, TimeSpan.MaxValue));

        RunToEnd();

        Assert.InRange(_cluster.Now, Outage, 2 * Outage);
        Assert.All(_workers, worker => Assert.Equal(RunOutcome.Completed, worker.Result!.Summary.Outcome));
        Assert.Contains("w2 may have finished the run too", $"{_workers[0].Result!.Summary}");
        Assert.Equal(2, _logs.Of(nameof(LogMessages.WaitsForSilent)).Length);
    }

    [Theory]
    [InlineData(4)]
    [InlineData(14)]
    public void A_final_merge_transfer_keeps_its_progress_through_an_outage(int secondsIntoMerge)
    {
        const int bytesPerSecond = 100_000, secondsPerModel = 10;
        (_length, _options) = (secondsPerModel * bytesPerSecond / sizeof(float), _options with { FetchProbability = 0 });
        StartPair(bytesPerSecond);
        RunUntil(() => _workers.All(worker => worker.HasTrained));
        (TimeSpan from, TimeSpan length) = (_cluster.Now + TimeSpan.FromSeconds(secondsIntoMerge), TimeSpan.FromMinutes(2));
        _partitions.Add(new(1, 1, from, from + length));

        RunToEnd();

        AssertOneModel(_workers);
        Assert.InRange(_workers.Sum(worker => worker.Dpwa.Status.BytesSent), 0, 2.3 * secondsPerModel * bytesPerSecond);
    }

    [Fact]
    public void A_worker_that_starts_after_the_end_does_not_train_the_run_again()
    {
        (Relay relay, _) = StartWithRelays();
        RunToEnd();
        relay.Admission.End = new(RankAction.Complete, Rank: 0);
        _workers.ForEach(worker => _cluster.Kill(worker.Rank));

        PollingWorker late = Start(1, WithRelays(1));
        RunToEnd();

        MergeResult result = late.Result!;
        Assert.Equal((RunOutcome.AlreadyEnded, "w1", false), (result.Summary.Outcome, result.Summary.SavedBy, result.Saves));
        Assert.InRange(late.StepsTaken, 0, Steps / 5);
    }

    public void Dispose()
    {
        _workers.ForEach(worker => worker.Dpwa.Dispose());
        _logs.Dispose();
        _folder.Dispose();
    }

    private static void AssertOneModel(IReadOnlyList<PollingWorker> workers) => Assert.All(workers, worker =>
    {
        Assert.Null(worker.Error);
        Assert.Equal((RunOutcome.Completed, workers.Count - 1), (worker.Result!.Summary.Outcome, worker.Result.Merged));
        Assert.Equal(workers[0].Weights, worker.Weights);
    });

    private (Relay First, Relay Second) StartWithRelays(bool behindRouters = true)
    {
        _cluster = new(_options, seed: 1, new() { Partitions = _partitions })
        {
            IsDropped = (_, to) => behindRouters && to < FirstRelay,
            RescueFolder = _folder.Location,
        };
        (Relay, Relay) relays = (StartRelay(FirstRelay), StartRelay(SecondRelay));
        for (int rank = 0; rank < FirstRelay; rank++)
            Start(rank, WithRelays(rank));
        return relays;
    }

    private void StartPair(Distribution? bytesPerSecond = null)
    {
        _cluster = new(_options = _options.Workers(2), seed: 1, new() { Partitions = _partitions, BytesPerSecond = bytesPerSecond });
        Start(0, _options);
        Start(1, _options);
    }

    private Relay StartRelay(int index) => _cluster.StartRelay(index, new() { Discovery = new() { Gossip = FirstRelay } });

    private DpwaOptions WithRelays(int rank) => _options with
    {
        Workers = [_options.Workers[rank]],
        Discovery = new() { Gossip = FirstRelay, Seeds = [.. _options.Workers.Skip(FirstRelay).Select(relay => relay.Address)] },
    };

    private PollingWorker Start(int rank, DpwaOptions options)
    {
        _workers.Add(new(_cluster, rank, _length, Steps, options with { LoggerFactory = _logs }));
        return _workers[^1];
    }

    private void RunToEnd() => RunUntil(() => _workers.All(worker => worker.HasEnded));

    private void RunUntil(Func<bool> holds)
    {
        for (TimeSpan end = _cluster.Now + 5 * Outage; !holds(); _cluster.Run(StepTime))
            Assert.True(_cluster.Now < end, "it hangs");
    }
}
