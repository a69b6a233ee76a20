using System.Net;
using System.Net.Sockets;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests the shutdown of a worker. The Python library dpwa has none, so its process never exits.</summary>
public class DisposeTests
{
    /// <summary>More than the buffers of two sockets hold.</summary>
    private const int Large = 4_000_000;

    [Fact]
    public async Task The_port_is_free_at_once_even_after_connections_on_it()
    {
        // The port is outside the dynamic range, so no outgoing connection can take it between two lives.
        var self = new WorkerAddress("w1", "127.0.0.1", FreePorts.FindRange(IPAddress.Loopback, 1));
        for (int life = 0; life < 3; life++)
        {
            var worker = new DpwaConnection("w1", Mesh.Options with { Workers = [self], TrustedNetwork = true });
            using var client = new TcpClient(self.Host, self.Port);
            client.Client.Send(Frames.Of(Frames.Request(MessageType.Ping, "client")));
            Assert.NotEqual(0, client.Client.Receive(new byte[1024]));
            await worker.DisposeAsync();
        }
    }

    [Fact]
    public void A_worker_whose_method_cannot_be_created_frees_its_port()
    {
        var self = new WorkerAddress("w1", "127.0.0.1", FreePorts.FindRange(IPAddress.Loopback, 1));
        DpwaOptions options = new() { Workers = [self] };
        var model = new VirtualModel(ParameterLayout.Flat(8));
        Assert.Throws<NotSupportedException>(
            () => new DpwaConnection("w1", options with { CustomMethod = () => throw new NotSupportedException() }, model));

        using var next = new DpwaConnection("w1", options, model);

        Assert.Equal(self.Port, Pair.PortOf(next.ListenEndPoint));
    }

    [Fact]
    public async Task A_live_worker_holds_its_port_and_the_error_says_so()
    {
        await using var mesh = Mesh.Start(1);
        int port = Pair.PortOf(mesh.Workers[0].ListenEndPoint);
        DpwaBindException e = Assert.Throws<DpwaBindException>(() =>
            new DpwaConnection("w1", new DpwaOptions { Workers = [new WorkerAddress("w1", "127.0.0.1", port)] }));
        Assert.True(e.IsTransient);
        Assert.Contains($"port {port} of 127.0.0.1 is in use", e.Message, StringComparison.Ordinal);
    }

    /// <summary>Only with a pull does <c>UpdateWait</c> wait for the whole exchange. Here, only the shutdown ends it.</summary>
    [Fact]
    public async Task Disposing_releases_a_trainer_that_waits_for_a_silent_peer()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        await using var mesh = Mesh.Start(1, Mesh.Options with { Method = "dpwa", TrustedNetwork = true });
        DpwaConnection worker = mesh.Workers[0];
        worker.AddPeer(new("silent", "127.0.0.1", Pair.PortOf(silent.LocalEndpoint)));
        float[] model = [1];
        worker.UpdateSend(model, 1);
        Task<UpdateResult> waiting = Mesh.OnAThread(() => worker.UpdateWait(model, 1));
        await Eventually.Is(() => Inside.IsInUse(worker) && Inside.Open(worker) == 1, "the trainer waits");

        await worker.DisposeAsync();

        Assert.Equal((UpdateOutcome.Skipped, 1), ((await waiting).Outcome, model[0]));
        await NothingIsLeft(worker);
    }

    [Fact]
    public async Task Disposing_ends_a_handshake_with_a_silent_peer()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        await using var mesh = Mesh.Start(1, Mesh.Options with { TimeProvider = new ManualTime() });
        mesh.Workers[0].AddPeer(new("silent", "127.0.0.1", Pair.PortOf(silent.LocalEndpoint)));
        mesh.Workers[0].UpdateSend([1], 1);
        using TcpClient accepted = await silent.AcceptTcpClientAsync(TestContext.Current.CancellationToken);
        await accepted.GetStream().ReadExactlyAsync(new byte[LocalHandshake.HelloSize], TestContext.Current.CancellationToken);

        await mesh.Workers[0].DisposeAsync();

        Assert.Equal(0, await accepted.GetStream().ReadAsync(new byte[1], TestContext.Current.CancellationToken));
    }

    [Fact]
    public async Task Disposing_completes_while_a_client_is_stuck_and_every_lease_ends()
    {
        await using var mesh = Mesh.Published(1, _ => new float[Large], Mesh.Options with { TrustedNetwork = true });
        DpwaConnection worker = mesh.Workers[0];
        using var client = new TcpClient("127.0.0.1", Pair.PortOf(worker.ListenEndPoint));
        client.Client.Send(Frames.Of(Frames.Request(MessageType.Fetch, "client", fingerprint: worker.Status.Fingerprint)));
        await Eventually.Is(() => Inside.HoldsLeases(worker), "the client is being served");

        await worker.DisposeAsync();

        await NothingIsLeft(worker);
    }

    [Theory]
    [ClassData<PairwiseMethods>]
    public void Disposing_completes_while_a_peer_is_stuck_in_every_phase(string method)
    {
        foreach (int part in (int[])[0, Envelope.Size / 2, WireMessage.ModelSize, WireMessage.ModelSize + 200])
        {
            float[][] models = [new float[100], new float[100]];
            using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
            DpwaConnection worker = mesh.Workers[0];
            mesh.Cluster.Faults = _ => new() { SilentFrom = part };
            worker.UpdateSend(models[0], 1);
            mesh.Cluster.Run(VirtualMesh.Batch);
            Assert.False(Inside.IsIdle(worker));
            TimeSpan start = mesh.Cluster.Now;

            worker.Dispose();

            Assert.Equal((TimeSpan.FromMilliseconds(200), 0, 0), (mesh.Cluster.Now - start, Inside.Leased(worker), Inside.Open(worker)));
        }
    }

    [Theory]
    [ClassData<OneWayMethods>]
    public void Disposing_completes_while_a_stream_is_stuck_in_every_phase(string method)
    {
        foreach (int part in (int[])[0, Envelope.Size / 2, WireMessage.ModelSize, WireMessage.ModelSize + 4, WireMessage.ModelSize + 50])
        {
            float[][] models = [new float[100], new float[100]];
            using var mesh = VirtualMesh.Published(models, EveryMethod.Options(method));
            DpwaConnection worker = mesh.Workers[0];
            mesh.Cluster.Faults = _ => new() { SilentFrom = part };
            mesh.Step(models);
            mesh.Step(models);
            Assert.NotEqual(0, Inside.Open(worker));
            TimeSpan start = mesh.Cluster.Now;

            worker.Dispose();

            Assert.InRange(mesh.Cluster.Now - start, TimeSpan.Zero, TimeSpan.FromMilliseconds(200));
            Assert.Equal((0, 0), (Inside.Leased(worker), Inside.Open(worker)));
        }
    }

    [Theory]
    [ClassData<EveryMethod>]
    public void Disposing_releases_the_leases_of_an_unconsumed_exchange(string method)
    {
        using var mesh = VirtualMesh.Published([[1], [2]], EveryMethod.Options(method));
        mesh.Workers[0].UpdateSend([1], 1);
        mesh.Cluster.Run(VirtualMesh.Batch);

        mesh.Workers[0].Dispose();

        Assert.DoesNotContain(mesh.Workers, Inside.HoldsLeases);
    }

    [Fact]
    public async Task Disposing_is_idempotent_and_thread_safe()
    {
        var mesh = Mesh.Start(2);
        await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => Task.Run(mesh.Workers[0].Dispose)));
        await mesh.DisposeAsync();
        await mesh.DisposeAsync();
    }

    [Fact]
    public async Task Updates_throw_after_disposal()
    {
        using var mesh = VirtualMesh.Start(1);
        DpwaConnection worker = mesh.Workers[0];
        worker.Dispose();
        Assert.Throws<ObjectDisposedException>(() => worker.UpdateSend([1], 1));
        Assert.Throws<ObjectDisposedException>(() => worker.UpdateWait(new float[1], 1));
        Assert.Empty(worker.Peers);
        Assert.Equal(0, worker.Clock);
    }

    /// <summary>Whole clusters start and stop under load. Nothing is left behind, and nothing deadlocks.</summary>
    [Theory]
    [ClassData<EveryMethod>]
    public async Task Disposing_during_training_leaks_nothing(string method)
    {
        const int length = 50_000;
        foreach (int exchanges in (int[])[0, 3, 20])
        {
            DpwaOptions options = Mesh.Options with { Method = method, TimeProvider = new NoTimeoutTimeProvider() };
            await using var mesh = Mesh.Published(3, _ => new float[length], options);
            Task[] trainers =
                [.. mesh.Workers.Select(worker => Mesh.OnAThread(() => Assert.Throws<ObjectDisposedException>(() => Train(worker))))];
            await Eventually.Is(() => mesh.Workers.Sum(n => n.Peers.Sum(p => p.Exchanges)) >= exchanges, "they work");
            foreach (DpwaConnection worker in mesh.Workers)
                await worker.DisposeAsync();
            await Task.WhenAll(trainers);
            await NothingIsLeft(mesh.Workers);
        }

        static void Train(DpwaConnection worker)
        {
            float[] model = new float[length];
            while (true)
            {
                worker.UpdateSend(model, 1);
                Thread.Yield();
                worker.UpdateWait(model, 1);
            }
        }
    }

    /// <summary>
    /// Checks that all leases and connections end. A connection that blocks for longer than a worker waits may end a
    /// moment later.
    /// </summary>
    private static async Task NothingIsLeft(params DpwaConnection[] workers)
    {
        await Eventually.NothingIsLeased(workers);
        await Eventually.Is(() => workers.All(n => Inside.Open(n) == 0), "every connection has ended");
    }
}
