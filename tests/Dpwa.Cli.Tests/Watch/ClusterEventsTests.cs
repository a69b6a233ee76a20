using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Tests.Watch;

public sealed class ClusterEventsTests : IDisposable
{
    private readonly FakeCluster _cluster = new(5);
    private readonly FakeWorker[] _workers;
    private readonly ClusterEvents _events = new();

    public ClusterEventsTests()
    {
        _workers = _cluster.Workers;
        foreach (FakeWorker worker in _workers)
        {
            foreach (FakeWorker? peer in _workers.Where(peer => peer != worker)) worker.Knows(peer.Endpoint.Name, 1000);
        }
    }

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task Each_change_of_a_worker_is_reported_once()
    {
        WorkerStatus? before = _workers[4].Status;
        await ExpectAsync();
        _workers[4].Status = null;
        await ExpectAsync(("w5", ClusterEventKind.Silent, "^w5 .*127.0.0.1:24000.*connection refused"));
        await ExpectAsync();
        _workers[4].Status = before;
        await ExpectAsync(("w5", ClusterEventKind.Recovered, "^w5 "));
        _workers[4].Status = FakeWorker.Fresh("w5", _cluster.Time, incarnation: 2);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 restarted.* 100"));
        _workers[4].Status = null;
        _workers[0].Knows("w5", 1000, PeerState.Left);
        await ExpectAsync(("w5", ClusterEventKind.Left, "^w5 "));
        _workers[0].Knows("w5", 1000);
        _workers[4].Status = FakeWorker.Fresh("w5", _cluster.Time, incarnation: 3);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 started.* 100"));
    }

    [Fact]
    public async Task A_failing_peer_causes_one_failure_event_and_one_recovery_event()
    {
        await ExpectAsync();
        foreach (FakeWorker worker in _workers[..4]) worker.Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 1);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "^w1, w2, w3 and 1 more [^0-9]*w5.* w5 is slow"));
        foreach (FakeWorker worker in _workers[..4]) worker.Knows("w5", 800, PeerState.BackingOff, "w5 is very slow", failures: 2);
        await ExpectAsync();
        _workers[0].Knows("w5", 810, failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Recovered, "^w1 [^0-9]*w5"));
    }

    [Fact]
    public async Task The_peers_of_a_dead_worker_do_not_report_it_too()
    {
        await ExpectAsync();
        _workers[4].Status = null;
        _workers[0].Knows("w5", 900, PeerState.BackingOff, "w5 cannot be reached", failures: 1);
        await ExpectAsync(("w5", ClusterEventKind.Silent, "^w5 .*127.0.0.1:24000.*connection refused"));
        _workers[4].Status = FakeWorker.Fresh("w5", _cluster.Time, incarnation: 2);
        _workers[0].Knows("w5", 800, PeerState.BackingOff, "w5 cannot be reached", failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 restarted.* 100"));
        // w1 tries w5 again later, and finds it.
        await ExpectAsync();
        _workers[0].Knows("w5", 810, failures: 2);
        await ExpectAsync();
    }

    [Fact]
    public async Task A_restarted_worker_reports_a_failing_peer_again()
    {
        await ExpectAsync();
        _workers[0].Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 1);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "^w1 [^0-9]*w5.* w5 is slow"));
        _workers[0].Status = FakeWorker.Fresh("w1", _cluster.Time, incarnation: 2);
        _workers[0].Knows("w5", 900, PeerState.BackingOff, "w5 is not there yet", failures: 1);
        await ExpectAsync(("w1", ClusterEventKind.Started, "w1 restarted.* 100"));
        await ExpectAsync();
        _workers[0].Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "^w1 [^0-9]*w5.* w5 is slow"));
    }

    [Fact]
    public async Task Invented_names_of_peers_cause_a_limited_number_of_events_and_are_forgotten()
    {
        await ExpectAsync();
        IReadOnlyList<PeerStatus> peers = _workers[0].Status!.Peers;
        for (int again = 0; again < 2; again++)
        {
            for (int i = 0; i < 150; i++) _workers[0].Knows($"x{i}", 900, PeerState.BackingOff, "it is slow", failures: 1);
            Assert.Equal(100, _events.Next(await _cluster.AskAsync()).Count);
            _workers[0].Status = _workers[0].Status! with { Peers = peers };
            await ExpectAsync();
        }
    }

    /// <summary>Checks the next events. Each has a regular expression for the values in its text.</summary>
    private async Task ExpectAsync(params (string Worker, ClusterEventKind Kind, string Values)[] expected)
    {
        IReadOnlyList<ClusterEvent> found = _events.Next(await _cluster.AskAsync());
        Assert.Equal(expected.Select(what => (what.Worker, what.Kind)), found.Select(what => (what.Worker, what.Kind)));
        Assert.All(expected.Zip(found), pair => Assert.Matches(pair.First.Values, pair.Second.Text));
        Assert.All(found, what => Assert.Equal(_cluster.Time.GetUtcNow(), what.At));
    }
}
