using System.Net;
using System.Net.Sockets;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Tests the failures of a peer that only real sockets have. <see cref="LyingPeerSuite"/> has the others.</summary>
public class UnreachablePeerTests
{
    [Fact]
    public async Task An_address_without_a_listener_is_reported()
    {
        using var closed = new ClosedPort();
        await Fails(
            new(HostilePeer.Name, "127.0.0.1", closed.Number), UpdateOutcome.NoPeer, FailureKind.Unreachable, "connection refused");
    }

    [Fact]
    public Task An_unknown_host_name_does_not_affect_other_peers() =>
        Fails(new(HostilePeer.Name, "no-such-host.invalid", 1), UpdateOutcome.NoPeer, FailureKind.Unreachable, "no-such-host");

    /// <summary>A listener with a full backlog simulates a host that drops packets.</summary>
    [Fact]
    public async Task A_peer_behind_a_firewall_costs_one_timeout()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "a full backlog drops connections only on Linux");
        using var listener = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen(0);
        using var first = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await first.ConnectAsync(listener.LocalEndPoint!);
        await Fails(
            new(HostilePeer.Name, "127.0.0.1", Pair.PortOf(listener.LocalEndPoint!)),
            UpdateOutcome.TimedOut,
            FailureKind.ConnectTimedOut,
            " 20 s");
    }

    [Fact]
    public async Task A_peer_that_closes_at_once_is_rejected()
    {
        await using var peer = new HostilePeer(_ => Task.CompletedTask);
        await Fails(peer.Node, UpdateOutcome.Rejected, FailureKind.Closed);
    }

    [Fact]
    public async Task A_peer_that_resets_the_connection_is_rejected()
    {
        await using var peer = new HostilePeer(async visit =>
        {
            await visit.Request();
            visit.Reset();
        });
        await Fails(peer.Node, UpdateOutcome.Rejected, FailureKind.Closed);
    }

    /// <summary>Checks that an exchange fails, that this is counted and logged, and that the worker goes on with others.</summary>
    private static async Task Fails(WorkerAddress peer, UpdateOutcome outcome, FailureKind kind, string value = "")
    {
        await using var worker = new AttackedWorker();
        worker.Node.AddPeer(peer);
        Task<UpdateResult> step = worker.Step();
        if (outcome == UpdateOutcome.TimedOut)
            await worker.Time.ExpireAsync();
        UpdateResult result = await step;
        Assert.True((outcome, peer.Name) == (result.Outcome, result.Peer), $"{result.Outcome}: {result.Reason}");
        Assert.Equal(1, worker.Node.Peers.Single().Failures);
        bool isStarting = outcome == UpdateOutcome.NoPeer;
        LogEntry entry = Assert.Single(worker.Logs.Of(isStarting ? nameof(LogMessages.PeerHasNotStarted) : nameof(LogMessages.PeerFailed)));
        Assert.Equal((peer.Name, kind), (entry["Peer"], worker.Node.Peers.Single().LastFailure));
        Assert.Contains(value, entry["Text"], StringComparison.Ordinal);
        if (!isStarting)
        {
            Assert.Equal($"{kind}", entry["Kind"]);
            Assert.EndsWith(new Failure(kind, "").Advice, entry["Text"], StringComparison.Ordinal);
        }

        await worker.GoesOn();
    }
}
