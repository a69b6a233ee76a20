using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Tests.Watch;

public sealed class ClusterEventsTests : IDisposable
{
    private readonly FakeCluster _cluster = new(5);
    private readonly FakeNode[] _nodes;
    private readonly ClusterEvents _events = new();

    public ClusterEventsTests()
    {
        _nodes = _cluster.Workers;
        foreach (FakeNode node in _nodes)
        {
            foreach (FakeNode? peer in _nodes.Where(peer => peer != node)) node.Knows(peer.Node.Name, 1000);
        }
    }

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task Each_change_of_a_worker_is_reported_once()
    {
        WorkerStatus? before = _nodes[4].Status;
        await ExpectAsync();
        _nodes[4].Status = null;
        await ExpectAsync(
            ("w5", ClusterEventKind.Silent, "w5 stopped answering: w5 at 127.0.0.1:24000 cannot be reached: nothing listens there"));
        await ExpectAsync();
        _nodes[4].Status = before;
        await ExpectAsync(("w5", ClusterEventKind.Recovered, "w5 answers again"));
        _nodes[4].Status = FakeNode.Fresh("w5", _cluster.Time, incarnation: 2);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 restarted (process 100)"));
        _nodes[4].Status = null;
        _nodes[0].Knows("w5", 1000, PeerState.Left);
        await ExpectAsync(("w5", ClusterEventKind.Left, "w5 has ended"));
        _nodes[0].Knows("w5", 1000);
        _nodes[4].Status = FakeNode.Fresh("w5", _cluster.Time, incarnation: 3);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 started (process 100)"));
    }

    [Fact]
    public async Task A_peer_that_fails_is_one_event_for_all_who_notice_and_one_when_it_recovers()
    {
        await ExpectAsync();
        foreach (FakeNode node in _nodes[..4]) node.Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 1);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "w1, w2, w3 and 1 more failed to exchange with w5: w5 is slow"));
        foreach (FakeNode node in _nodes[..4]) node.Knows("w5", 800, PeerState.BackingOff, "w5 is very slow", failures: 2);
        await ExpectAsync();
        _nodes[0].Knows("w5", 810, failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Recovered, "w1 exchanges with w5 again"));
    }

    [Fact]
    public async Task The_peers_of_a_dead_worker_do_not_report_it_too()
    {
        await ExpectAsync();
        _nodes[4].Status = null;
        _nodes[0].Knows("w5", 900, PeerState.BackingOff, "w5 cannot be reached", failures: 1);
        await ExpectAsync(
            ("w5", ClusterEventKind.Silent, "w5 stopped answering: w5 at 127.0.0.1:24000 cannot be reached: nothing listens there"));
        _nodes[4].Status = FakeNode.Fresh("w5", _cluster.Time, incarnation: 2);
        _nodes[0].Knows("w5", 800, PeerState.BackingOff, "w5 cannot be reached", failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Started, "w5 restarted (process 100)"));
        // w1 tries w5 again later, and finds it.
        await ExpectAsync();
        _nodes[0].Knows("w5", 810, failures: 2);
        await ExpectAsync();
    }

    [Fact]
    public async Task A_restarted_worker_reports_a_failing_peer_again()
    {
        await ExpectAsync();
        _nodes[0].Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 1);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "w1 failed to exchange with w5: w5 is slow"));
        _nodes[0].Status = FakeNode.Fresh("w1", _cluster.Time, incarnation: 2);
        _nodes[0].Knows("w5", 900, PeerState.BackingOff, "w5 is not there yet", failures: 1);
        await ExpectAsync(("w1", ClusterEventKind.Started, "w1 restarted (process 100)"));
        await ExpectAsync();
        _nodes[0].Knows("w5", 900, PeerState.BackingOff, "w5 is slow", failures: 2);
        await ExpectAsync(("w5", ClusterEventKind.Failing, "w1 failed to exchange with w5: w5 is slow"));
    }

    [Fact]
    public async Task Invented_names_of_peers_cause_a_limited_number_of_events_and_are_forgotten()
    {
        await ExpectAsync();
        IReadOnlyList<PeerStatus> peers = _nodes[0].Status!.Peers;
        for (int again = 0; again < 2; again++)
        {
            for (int i = 0; i < 150; i++) _nodes[0].Knows($"x{i}", 900, PeerState.BackingOff, "it is slow", failures: 1);
            Assert.Equal(100, _events.Next(await _cluster.AskAsync()).Count);
            _nodes[0].Status = _nodes[0].Status! with { Peers = peers };
            await ExpectAsync();
        }
    }

    private async Task ExpectAsync(params (string, ClusterEventKind, string)[] expected)
    {
        IReadOnlyList<ClusterEvent> found = _events.Next(await _cluster.AskAsync());
        Assert.Equal(expected, found.Select(what => (what.Node, what.Kind, what.Text)));
        Assert.All(found, what => Assert.Equal(_cluster.Time.GetUtcNow(), what.At));
    }
}
