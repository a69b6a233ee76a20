using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Tests.Watch;

public sealed class ClusterWatchTests : IDisposable
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    private readonly FakeCluster _cluster = new(3);
    private readonly FakeWorker _w1, _w2, _w3;

    public ClusterWatchTests() => (_w1, _w2, _w3) = (_cluster.Workers[0], _cluster.Workers[1], _cluster.Workers[2]);

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task Rates_cover_three_seconds_or_four_steps_whichever_is_longer()
    {
        _w1.Step(100, samples: 3200);
        Assert.Null((await NextAsync()).Workers[0].StepsPerSecond);
        for (int second = 0; second < 10; second++)
        {
            _w1.Step(8, samples: 256);
            _w1.Knows("w2", 1000, received: 1000 * (second + 1));
            _w1.Status = _w1.Status! with { BytesSent = 500 * (second + 1) };
            _w2.Step(second % 2);
            await NextAsync();
        }

        ClusterView view = await _cluster.AskAsync();
        Assert.Equal((8, 256, 500), (view.Workers[0].StepsPerSecond, view.Workers[0].SamplesPerSecond, view.Workers[0].BytesOutPerSecond));
        Assert.Equal((10_000L, 5000L, 1000d), (view.Workers[0].BytesIn, view.Workers[0].BytesOut, view.Workers[0].BytesInPerSecond));
        // The last four steps of this worker took seven seconds.
        Assert.Equal((4 / 7d, null), (view.Workers[1].StepsPerSecond!.Value, view.Workers[1].SamplesPerSecond));
        Assert.Equal((0, 8 + 4 / 7d, 256), (view.Workers[2].StepsPerSecond, view.StepsPerSecond, view.SamplesPerSecond));
    }

    [Fact]
    public async Task The_first_status_derives_its_rate_from_exchange_times()
    {
        for (int second = 0; second < 90; second++)
        {
            _w1.Exchange("w2");
            _w1.Exchange("w3");
            _cluster.Time.Advance(Second);
        }

        _w1.Status = _w1.Status! with { Samples = 180 * 32 };
        WorkerView view = (await _cluster.AskAsync()).Workers[0];

        Assert.Equal(2, view.StepsPerSecond!.Value, 0.05);
        Assert.Equal(64, view.SamplesPerSecond!.Value, 1.6);
    }

    [Fact]
    public async Task A_worker_that_does_not_answer_keeps_its_last_status_until_it_restarts()
    {
        _w2.Status = null;
        _w1.Step(50);
        DateTimeOffset start = _cluster.Time.GetUtcNow();
        ClusterView first = await NextAsync();
        Assert.Equal((WatchState.Waiting, "not running", null),
            (first.Workers[1].State, first.Workers[1].Condition, first.Workers[1].Status));

        await NextAsync();
        _w1.Status = null;
        await NextAsync();
        WorkerView gone = (await NextAsync()).Workers[0];
        Assert.Equal(
            (WatchState.NotAnswering, start + 3 * Second, start + 2 * Second, 50L),
            (gone.State, gone.Since, gone.AnsweredAt, gone.Status!.Step));
        Assert.Equal((null, null), (gone.StepsPerSecond, gone.BytesInPerSecond));

        _w1.Status = FakeWorker.Fresh("w1", _cluster.Time, incarnation: 2);
        WorkerView back = (await NextAsync()).Workers[0];
        Assert.Equal((WatchState.Running, start + 5 * Second, 0L, null), (back.State, back.Since, back.Status!.Step, back.StepsPerSecond));
    }

    [Fact]
    public async Task A_worker_that_has_shut_down_stays_so_until_it_is_restarted()
    {
        _w3.Status = null;
        _w1.Knows("w3", 500, PeerState.Left);
        _w2.Knows("w3", 700);
        _w1.Knows("w2", 900);
        ClusterView view = await NextAsync();
        Assert.Equal(
            [(WatchState.Running, null), (WatchState.Running, 900d), (WatchState.Left, 600d)],
            view.Workers.Select(worker => (worker.State, worker.Score)));

        // The others leave too, and their goodbye is heard once.
        _w1.IsLeaving = _w2.IsLeaving = true;
        foreach (ClusterView next in (ClusterView[])[await NextAsync(), await NextAsync()])
        {
            Assert.Equal((true, "The run has ended"), (next.HasEnded, next.Headline));
            Assert.All(next.Workers, worker => Assert.Equal("exited", worker.Condition));
            Assert.Equal(view.At, next.Workers[2].Since);
        }

        _w1.Status = FakeWorker.Fresh("w1", _cluster.Time, incarnation: 2);
        Assert.Equal(WatchState.Running, (await NextAsync()).Workers[0].State);
        _w1.Status = null;
        Assert.Equal(WatchState.NotAnswering, (await NextAsync()).Workers[0].State);
    }

    [Fact]
    public async Task A_worker_that_hangs_delays_an_update_by_the_timeout_at_most()
    {
        await NextAsync();
        _w2.IsSuspended = true;
        Task<ClusterView> asking = _cluster.AskAsync();
        Assert.False(asking.IsCompleted);

        _cluster.Time.Advance(2 * Second);

        ClusterView view = await asking;
        Assert.Equal(new Failure(FailureKind.TimedOut, "w2 at 127.0.0.1:24000 did not respond within 2 s"), view.Workers[1].Failure);
        Assert.Equal([WatchState.Running, WatchState.NotAnswering, WatchState.Running], view.Workers.Select(worker => worker.State));
        _w2.IsSuspended = false;
        Assert.Equal(WatchState.Running, (await NextAsync()).Workers[1].State);
    }

    [Fact]
    public async Task Each_exchange_is_reported_once_and_the_last_failure_is_kept_until_a_restart()
    {
        _w1.Exchange("w2");
        _w1.Exchange("w3", UpdateOutcome.TimedOut, "w3 is slow");
        Assert.Equal([1, 2], (await NextAsync()).Workers[0].News.Select(exchange => exchange.Number));
        _w1.Exchange("w2");

        WorkerView view = (await NextAsync()).Workers[0];

        Assert.Equal((3, "w3 is slow"), (Assert.Single(view.News).Number, view.LastFailure?.Reason));
        _w1.Status = null;
        Assert.Empty((await NextAsync()).Workers[0].News);
        _w1.Status = FakeWorker.Fresh("w1", _cluster.Time, incarnation: 2);
        Assert.Null((await NextAsync()).Workers[0].LastFailure);
    }

    [Fact]
    public async Task Clock_skew_is_measured_at_the_query_midpoint()
    {
        (_w1.Takes, _w1.Ahead) = (TimeSpan.FromMilliseconds(200), TimeSpan.FromMinutes(-1));

        WorkerView view = (await NextAsync()).Workers[0];

        Assert.Equal((TimeSpan.FromMinutes(-1), TimeSpan.FromMilliseconds(200)), (view.ClockOffset, view.RoundTrip));
    }

    [Fact]
    public async Task The_distance_is_between_running_workers_with_the_most_common_model()
    {
        (FakeWorker Worker, ulong Model, float At, double Clock, double Loss)[] all =
        [(_w1, 1, 1, 10, 1), (_w2, 1, 4, 12.5, 3), (_w3, 2, 100, 11, 2)];
        foreach ((FakeWorker? worker, ulong model, float at, double clock, double loss) in all)
            worker.Status = worker.Status! with { Fingerprint = model, Sketch = [at, 0], Clock = clock, Loss = loss };

        ClusterView view = await NextAsync();
        Assert.Equal((1.5, 2.5, 2), (view.ConsensusDistance!.Value, view.ClockSpread!.Value, view.MeanLoss!.Value));

        _w2.Status = null;
        view = await NextAsync();
        Assert.Equal((null, 1), (view.ConsensusDistance, view.ClockSpread));
    }

    [Fact]
    public async Task Workers_that_resume_or_wait_in_the_final_merge_do_not_count_as_training()
    {
        Set(_w1, WorkerPhase.Starting, step: 800);
        Set(_w2, WorkerPhase.Training, step: 900);
        Set(_w3, WorkerPhase.Merging, step: 1000);
        ClusterView view = await NextAsync();
        Assert.Equal(["starting", "running", "merging"], view.Workers.Select(worker => worker.Condition));
        Assert.Equal("3 of 3 workers running, 1 waiting in the final merge", view.Headline);
        Assert.Null(view.ClockSpread);

        Set(_w1, WorkerPhase.Training, step: 801);
        await NextAsync();
        Set(_w1, WorkerPhase.Training, step: 803);
        view = await NextAsync();
        Assert.Equal((2, null, 97), (view.Workers[0].StepsPerSecond, view.Workers[2].StepsPerSecond, view.ClockSpread));

        static void Set(FakeWorker worker, WorkerPhase phase, long step) =>
            worker.Status = worker.Status! with { Phase = phase, Step = step, Clock = step };
    }

    [Fact]
    public async Task The_last_loss_stays_until_the_next_run()
    {
        foreach ((FakeWorker? worker, double loss) in _cluster.Workers.Zip([0.1, 0.2, 0.6]))
            worker.Status = worker.Status! with { Loss = loss };
        foreach (FakeWorker worker in _cluster.Workers)
        {
            Assert.Equal(0.3, (await NextAsync()).MeanLoss!.Value, 1e-9);
            worker.IsLeaving = true;
        }

        Assert.Equal(0.3, (await NextAsync()).MeanLoss!.Value, 1e-9);
        _w1.Status = FakeWorker.Fresh("w1", _cluster.Time, incarnation: 2);
        Assert.Null((await NextAsync()).MeanLoss);
    }

    [Fact]
    public async Task Updates_come_at_once_and_then_once_per_interval()
    {
        using var stop = new CancellationTokenSource();
        IAsyncEnumerator<ClusterView> views = _cluster.WatchAsync(5 * Second, stop.Token).GetAsyncEnumerator(stop.Token);
        Assert.True(await views.MoveNextAsync());
        ValueTask<bool> next = views.MoveNextAsync();
        Assert.Equal((1, false), (_w1.Asked, next.IsCompleted));
        _cluster.Time.Advance(5 * Second);
        Assert.True(await next);
        Assert.Equal(2, _w1.Asked);

        next = views.MoveNextAsync();
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(async () => await next);
        _cluster.Dispose();
        Assert.All(_cluster.Workers, worker => Assert.True(worker.IsDisposed));
    }

    private Task<ClusterView> NextAsync()
    {
        _cluster.Time.Advance(Second);
        return _cluster.AskAsync();
    }
}
