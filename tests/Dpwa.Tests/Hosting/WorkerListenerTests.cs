using System.Net;
using System.Net.Sockets;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Sockets;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;
using Microsoft.Extensions.Time.Testing;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests which addresses a worker listens at, depending on how its own name resolves.</summary>
public class WorkerListenerTests
{
    [Fact]
    public void A_worker_whose_name_is_Debians_127_0_1_1_listens_for_other_machines()
    {
        IPAddress address = Assert.Single(SocketListener.AddressesFor([IPAddress.Parse("127.0.1.1")]));
        Assert.Equal(Socket.OSSupportsIPv6 ? IPAddress.IPv6Any : IPAddress.Any, address);
    }

    [Theory]
    [InlineData(SocketError.HostNotFound)]
    [InlineData(SocketError.TryAgain)]
    [InlineData(SocketError.AddressNotAvailable)]
    public async Task A_worker_waits_for_its_host_name_to_resolve_and_logs_it_once(SocketError error)
    {
        using var logs = new RecordingLogs();
        await using var worker = new DpwaConnection(
            new Worker("w1", Options(logs), new DelayedDnsNetwork(error, failures: 30)), parameters: null);
        LogEntry entry = Assert.Single(logs.Of(nameof(LogMessages.WaitingForOwnName)));
        Assert.Equal(("60", "the name is not ready"), (entry["Seconds"], entry["Why"]));
    }

    [Fact]
    public void Waiting_for_the_host_name_to_resolve_times_out()
    {
        using var logs = new RecordingLogs();
        var network = new DelayedDnsNetwork(SocketError.HostNotFound, failures: int.MaxValue);
        Assert.Throws<DpwaBindException>(() => new DpwaConnection(new Worker("w1", Options(logs), network), parameters: null));
        Assert.Equal(61, network.Tries);
    }

    [Theory]
    [InlineData("trainer1", SocketError.AccessDenied)]
    [InlineData("192.0.2.1", SocketError.AddressNotAvailable)]
    public void A_worker_does_not_wait_if_its_address_is_wrong(string host, SocketError error)
    {
        using var logs = new RecordingLogs();
        var network = new DelayedDnsNetwork(error, failures: int.MaxValue);
        Assert.Throws<DpwaBindException>(() => new DpwaConnection(new Worker("w1", Options(logs, host), network), parameters: null));
        Assert.Equal((1, 0), (network.Tries, logs.Of(nameof(LogMessages.WaitingForOwnName)).Length));
    }

    [Theory]
    [InlineData("w1", "a", "another worker named 'w1'")]
    [InlineData("w2", "a", "another worker")]
    [InlineData("w1", "b", "a worker of a different cluster")]
    public async Task The_error_for_a_port_in_use_names_the_worker_that_uses_it(string name, string cluster, string holder)
    {
        await using var first = new DpwaConnection("w1", Cluster("w1", 0, "a"));
        int port = Pair.PortOf(first.ListenEndPoint);
        string message = await Task.Run(() =>
            Assert.Throws<DpwaBindException>(() => new DpwaConnection(name, Cluster(name, port, cluster))).Message);
        Assert.EndsWith($". The port is used by {holder}", message, StringComparison.Ordinal);
    }

    [Fact]
    public void The_error_for_a_port_in_the_range_for_outgoing_connections_says_so()
    {
        using var first = SocketListener.Listen(new WorkerAddress("w1", "127.0.0.1", 0), socket => socket.Dispose());
        int port = DuplexPair.PortOf(first.EndPoints[0]);
        Assert.SkipUnless(port >= 32_768, "This system takes the ports of connections from elsewhere.");
        string message = Assert.Throws<DpwaBindException>(
            () => SocketListener.Listen(new WorkerAddress("w1", "127.0.0.1", port), socket => socket.Dispose())).Message;
        Assert.EndsWith(
            "choose a port below 32768, because the system uses higher ports for outgoing connections", message, StringComparison.Ordinal);
    }

    private static DpwaOptions Options(RecordingLogs logs, string host = "trainer1") =>
        new() { Workers = [new WorkerAddress("w1", host, 23_700)], LoggerFactory = logs, TimeProvider = new AutoAdvanceTimeProvider() };

    private static DpwaOptions Cluster(string name, int port, string cluster) =>
        new() { Workers = [new WorkerAddress(name, "127.0.0.1", port)], Cluster = cluster, Timeout = TimeSpan.FromMinutes(1) };

    /// <summary>A network on which the first attempts to listen fail.</summary>
    private sealed class DelayedDnsNetwork(SocketError error, int failures) : INetwork
    {
        public int Tries { get; private set; }

        public TimeProvider Time => TimeProvider.System;

        public IReadOnlyList<EndPoint> Listen(WorkerAddress self, Func<IDuplex, ValueTask> accepted) =>
            Tries++ < failures
                ? throw new DpwaBindException("the name is not ready", new SocketException((int)error))
                : [new IPEndPoint(IPAddress.Loopback, self.Port)];

        public void Run(Func<ValueTask> work) => throw new NotSupportedException();

        public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => throw new NotSupportedException();

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    /// <summary>A clock that moves ahead whenever something waits.</summary>
    private sealed class AutoAdvanceTimeProvider : FakeTimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            ITimer timer = base.CreateTimer(callback, state, dueTime, period);
            if (dueTime > TimeSpan.Zero)
                Advance(dueTime);
            return timer;
        }
    }
}
