using System.Net;
using Dpwa.Cli.Run.Machine;
using Dpwa.Network;
using Dpwa.Protocol;
using Dpwa.Tests.Hostile;
using Dpwa.Tests.Support;
using Answers = Dpwa.Tests.Hostile.Answers;

namespace Dpwa.Tests.Runtime;

/// <summary>Tests the shutdown of a worker. The Python library dpwa has none, so its process never exits.</summary>
public class DisposeTests
{
    private const int Limit = 60_000;
    private const int Large = 4_000_000;

    [Fact(Timeout = Limit)]
    public async Task The_port_is_free_at_once_even_after_connections_on_it()
    {
        await using var other = Mesh.Start(1);
        var self = new DpwaNode("w9", "127.0.0.1", FreePorts.FindRange(IPAddress.Loopback, 1, new Random()));
        other.Nodes[0].AddPeer(self);
        for (int life = 0; life < 3; life++)
        {
            var node = new DpwaConnection("w9", new DpwaOptions { Method = "dpwa", Nodes = [self] });
            node.UpdateSend([2], 1);
            float[] values = [1];
            other.Nodes[0].UpdateSend(values, 1);
            UpdateResult result = await Task.Run(() => other.Nodes[0].UpdateWait(values, 1));
            Assert.True(life > 0 || result.Outcome == UpdateOutcome.Averaged, result.Reason);
            await node.DisposeAsync();
        }
    }

    [Fact(Timeout = Limit)]
    public async Task The_port_is_taken_while_a_node_lives_and_the_error_says_so()
    {
        await using var mesh = Mesh.Start(1);
        int port = Pair.PortOf(mesh.Nodes[0].ListenEndPoint);
        DpwaBindException e = Assert.Throws<DpwaBindException>(() =>
            new DpwaConnection("w1", new DpwaOptions { Method = "dpwa", Nodes = [new DpwaNode("w1", "127.0.0.1", port)] }));
        Assert.True(e.IsTransient);
        Assert.Contains($"port {port} of 127.0.0.1 is in use", e.Message, StringComparison.Ordinal);
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_releases_a_trainer_that_waits()
    {
        var asked = new TaskCompletionSource();
        await using var scene = new HostileScene(
            new HostilePeer(async visit =>
            {
                await visit.Request();
                asked.SetResult();
                await visit.Stall();
            }),
            o => o with { Timeout = TimeSpan.FromSeconds(50) });
        scene.Node.UpdateSend(scene.Values, 1);
        await asked.Task;
        Task<UpdateResult> waiting = Task.Run(() => scene.Node.UpdateWait(scene.Values, 1));
        await scene.Node.DisposeAsync();
        UpdateResult result = default;
        try
        {
            result = await waiting;
        }
        catch (ObjectDisposedException)
        {
            // The thread pool had not started the call yet.
            result = result with { Outcome = UpdateOutcome.Skipped };
        }

        Assert.Equal(UpdateOutcome.Skipped, result.Outcome);
        Assert.All(scene.Values, v => Assert.Equal(1f, v));
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_releases_a_trainer_that_awaits()
    {
        await using var scene = new HostileScene(new HostilePeer(visit => visit.Stall()), o =>
            o with { Timeout = TimeSpan.FromSeconds(2) });
        scene.Node.UpdateSend(scene.Values, 1);
        ValueTask<UpdateResult> waiting = scene.Node.UpdateWaitAsync(scene.Values, 1);
        await scene.Node.DisposeAsync();
        Assert.Equal(UpdateOutcome.Skipped, (await waiting).Outcome);
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_completes_while_a_client_is_stuck_and_every_lease_ends()
    {
        float[] values = new float[Large];
        HostileScene scene = await HostileScene.Published(values);
        using RawClient client = await RawClient.Connect(scene.Port);
        await client.Send(Frames.Request(MessageType.Fetch, "client", fingerprint: ParameterLayout.Flat(Large).Fingerprint));
        await Eventually.Is(() => Inside.HoldsLeases(scene.Node), "the client is being served");
        await scene.DisposeAsync();
        await NothingIsLeft(scene.Node);
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_completes_while_a_peer_is_stuck_in_every_phase()
    {
        foreach (int part in new[] { 0, 64, 128, 300 })
        {
            await using var evil = new HostilePeer(async visit =>
            {
                await visit.Send(Answers.Part(await visit.Request(), part));
                await visit.Stall();
            });
            var options = new DpwaOptions
            {
                Method = "dpwa",
                Nodes = [new("w1", "127.0.0.1", 0)],
                Timeout = TimeSpan.FromSeconds(50),
                Transport = TransportChoice.Tcp,
            };
            var network = new ChaosNetwork(new SocketHost(options, "w1"));
            var node = new DpwaConnection("w1", options, parameters: null, network);
            node.AddPeer(evil.Node);
            node.UpdateSend(new float[HostileScene.Length], 1);
            await Eventually.Is(() => network.Received >= part, "the part has come");
            await node.DisposeAsync();
            await NothingIsLeft(node);
        }
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_while_an_exchange_is_ready_and_nobody_took_it()
    {
        await using var mesh = Mesh.Start(2);
        mesh.Nodes[1].UpdateSend([2], 1);
        mesh.Nodes[0].UpdateSend([1], 1);
        await Eventually.Is(() => mesh.Nodes[0].Peers[0].Exchanges == 1, "the exchange is ready");
        await mesh.Nodes[0].DisposeAsync();
        await Eventually.NothingIsLeased(mesh.Nodes);
    }

    [Fact(Timeout = Limit)]
    public async Task Disposing_twice_and_from_several_threads_at_once()
    {
        var mesh = Mesh.Start(2);
        await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => Task.Run(mesh.Nodes[0].Dispose)));
        await mesh.DisposeAsync();
        await mesh.DisposeAsync();
    }

    [Fact(Timeout = Limit)]
    public async Task After_disposing_every_update_says_so()
    {
        var mesh = Mesh.Start(1);
        await mesh.DisposeAsync();
        DpwaConnection node = mesh.Nodes[0];
        Assert.Throws<ObjectDisposedException>(() => node.UpdateSend([1], 1));
        Assert.Throws<ObjectDisposedException>(() => node.UpdateWait(new float[1], 1));
        await Assert.ThrowsAsync<ObjectDisposedException>(() => node.UpdateWaitAsync(new float[1], 1).AsTask());
        Assert.Empty(node.Peers);
        Assert.Equal(0, node.Clock);
    }

    /// <summary>Whole clusters start and stop under load. Nothing is left behind, and nothing deadlocks.</summary>
    [Fact(Timeout = Limit)]
    public async Task Disposing_in_the_middle_of_everything()
    {
        for (int round = 0; round < 10; round++)
        {
            var mesh = Mesh.Start(3,
                new DpwaOptions { Method = "dpwa", Timeout = TimeSpan.FromMilliseconds(500), Transport = TransportChoice.Tcp });
            Task[] trainers = [.. mesh.Nodes.Select(node => Task.Run(() =>
            {
                float[] values = new float[50_000];
                try
                {
                    while (true)
                    {
                        node.UpdateSend(values, 1);
                        node.UpdateWait(values, 1);
                    }
                }
                catch (ObjectDisposedException)
                {
                    // Expected: the connection was disposed.
                }
            }))];
            await Eventually.Is(() => mesh.Nodes.Sum(n => n.Peers.Sum(p => p.Exchanges)) > 10 * round, "they work");
            foreach (DpwaConnection node in mesh.Nodes)
                await node.DisposeAsync();
            await Task.WhenAll(trainers);
            await NothingIsLeft(mesh.Nodes);
        }
    }

    /// <summary>
    /// Checks that all leases and connections end. A connection that blocks for longer than a worker waits may end a
    /// moment later.
    /// </summary>
    private static async Task NothingIsLeft(params DpwaConnection[] nodes)
    {
        await Eventually.NothingIsLeased(nodes);
        await Eventually.Is(() => nodes.All(n => Inside.Open(n) == 0), "every connection has ended");
    }
}
