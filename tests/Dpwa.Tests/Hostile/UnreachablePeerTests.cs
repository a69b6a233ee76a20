using System.Net;
using System.Net.Sockets;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>Tests the failures of a peer that only real sockets have. <see cref="LyingPeerSuite"/> has the others.</summary>
public class UnreachablePeerTests
{
    [Fact]
    public async Task An_address_where_nothing_listens_is_named()
    {
        using var closed = new ClosedPort();
        await Fails(
            new(HostilePeer.Name, "127.0.0.1", closed.Number), UpdateOutcome.NoPeer, "may not have started yet: .*connection refused");
    }

    [Fact]
    public Task A_host_name_that_does_not_exist_harms_nobody() =>
        Fails(new(HostilePeer.Name, "no-such-host.invalid", 1), UpdateOutcome.NoPeer, "may not have started yet: .*no-such-host");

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
            @"failed \(ConnectTimedOut\).*did not accept a connection within 20 s\. Check that the peer's machine is up.*no firewall");
    }

    [Fact]
    public async Task A_peer_that_closes_at_once_is_rejected()
    {
        await using var peer = new HostilePeer(_ => Task.CompletedTask);
        await Fails(peer.Node, UpdateOutcome.Rejected, @"failed \(Closed\)");
    }

    [Fact]
    public async Task A_peer_that_resets_the_connection_is_rejected()
    {
        await using var peer = new HostilePeer(async visit =>
        {
            await visit.Request();
            visit.Reset();
        });
        await Fails(peer.Node, UpdateOutcome.Rejected, @"failed \(Closed\)");
    }

    /// <summary>Checks that an exchange fails, that this is counted and logged, and that the worker goes on with others.</summary>
    private static async Task Fails(WorkerAddress peer, UpdateOutcome outcome, string logged)
    {
        await using var worker = new AttackedWorker();
        worker.Node.AddPeer(peer);
        Task<UpdateResult> step = worker.Step();
        if (outcome == UpdateOutcome.TimedOut)
            await worker.Time.ExpireAsync();
        UpdateResult result = await step;
        Assert.True((outcome, peer.Name) == (result.Outcome, result.Peer), $"{result.Outcome}: {result.Reason}");
        Assert.Equal(1, worker.Node.Peers.Single().Failures);
        (int eventId, string start) = outcome == UpdateOutcome.NoPeer ? (49, "") : (10, "An exchange with ");
        Assert.Matches($"^{start}{peer.Name} {logged}", Assert.Single(worker.Logs.Of(eventId)));
        await worker.GoesOn();
    }
}
