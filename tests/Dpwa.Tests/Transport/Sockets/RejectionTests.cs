using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Peers;
using Dpwa.StateTransfer;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;
using static Dpwa.Tests.Support.IdentityPatterns;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests connections that fail. <c>RefusalTests</c> has those that fail because of a certificate.</summary>
public class RejectionTests
{
    private readonly ManualTime _time = new();

    private protected virtual ThreadModel Threads => ThreadModel.Dedicated;

    private DpwaOptions Options => new() { Timeout = TimeSpan.FromSeconds(20), TimeProvider = _time };

    /// <summary>A rejected client gets only a limited time to keep sending.</summary>
    [Theory]
    [InlineData(true, (byte)'D')]
    [InlineData(false, (byte)22)]
    public async Task A_client_that_is_rejected_and_keeps_sending_is_disconnected(bool encrypts, byte first)
    {
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null, Threads);
        using RawClient client = await RawClient.Connect(server.Node.Port);
        byte[] bytes = new byte[1024 * 1024];
        Array.Fill(bytes, first);
        await client.Flood(bytes);
        Assert.Equal(FailureKind.NotAuthenticated, (await server.Failure).Kind);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_protocol_mismatch_is_reported(bool encrypts)
    {
        byte[] http = Encoding.ASCII.GetBytes("GET / HTTP/1.1\r\nHost: w1\r\n\r\n".PadRight(Envelope.Size));
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null, Threads);
        using RawClient client = await RawClient.Connect(server.Node.Port);
        await client.Send(http);
        Failure failure = await server.Failure;
        Assert.Equal(FailureKind.Protocol, failure.Kind);
        Assert.Contains("does not speak the Dpwa protocol", failure.Text, StringComparison.Ordinal);

        await using var peer = new HostilePeer(async visit =>
        {
            await visit.Data();
            await visit.Send(http);
            await visit.UntilClosed();
        });
        Assert.Contains(
            encrypts ? "the TLS handshake with evil at 127.0.0.1" : "does not speak the Dpwa protocol",
            (await Ask(peer.Node, encrypts ? Identities.Member("w2") : null)).Text,
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false, FailureKind.TimedOut, "evil at 127.0.0.1:* did not respond within 20 s")]
    [InlineData(true, FailureKind.TimedOut,
        "evil at 127.0.0.1:* accepted the connection but did not complete the handshake within 20 s")]
    public async Task A_silent_peer_is_reported_after_the_timeout(bool encrypts, FailureKind kind, string text)
    {
        await using var peer = new SilentPeer();
        Task<Failure> asking = Ask(peer.Node, encrypts ? Identities.Member("w2") : null);
        await peer.Asked;
        await _time.ExpireAsync();
        Failure failure = await asking;
        Assert.Equal((kind, text.Replace("*", $"{peer.Node.Port}", StringComparison.Ordinal)), (failure.Kind, failure.Text));
    }

    /// <summary>Sends nothing, or the beginning of a handshake or of a message.</summary>
    [Theory]
    [InlineData(true, "")]
    [InlineData(true, "\u0016\u0003")]
    [InlineData(false, "")]
    [InlineData(false, "DPWA")]
    public async Task A_client_that_sends_no_complete_message_is_disconnected_after_the_timeout(bool encrypts, string bytes)
    {
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null, Threads);
        using RawClient client = await RawClient.Connect(server.Node.Port);
        await client.Send(Encoding.Latin1.GetBytes(bytes));
        await _time.ExpireAsync();
        Assert.Equal(new Failure(FailureKind.TimedOut, "a client connected but sent no complete request"), await server.Failure);
        Assert.Equal(0, await client.UntilClosed());
    }

    [Fact]
    public async Task An_address_without_a_listener_is_reported()
    {
        using var closed = new ClosedPort();
        var gone = new WorkerAddress("w1", "127.0.0.1", closed.Number);
        AssertFailure(await Ask(gone, null), FailureKind.Unreachable, $"{gone}", "connection refused");
    }

    [Fact]
    public async Task A_host_name_that_DNS_does_not_allow_is_unreachable() =>
        AssertFailure(await Ask(new WorkerAddress("w1", new string('a', 255), 1), null), FailureKind.Unreachable, "cannot be reached");

    /// <summary>A listener with a full backlog simulates a host that drops packets.</summary>
    [Fact]
    public async Task A_peer_behind_a_firewall_is_reported_after_the_timeout()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "a full backlog drops connections only on Linux");
        using var listener = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen(0);
        using var first = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await first.ConnectAsync(listener.LocalEndPoint!, TestContext.Current.CancellationToken);
        var hidden = new WorkerAddress("w1", "127.0.0.1", DuplexPair.PortOf(listener.LocalEndPoint!));
        Task<Failure> asking = Ask(hidden, null);
        await _time.ExpireAsync();
        AssertFailure(await asking, FailureKind.ConnectTimedOut, $"{hidden}", " 20 s");
    }

    [Fact]
    public void Each_authentication_fault_has_its_own_message_on_each_side() =>
        Assert.Distinct(Enum.GetValues<IdentityFault>().SelectMany(fault => new[] { Found(fault), Told(fault) }));

    private static void AssertFailure(Failure failure, FailureKind kind, params string[] values)
    {
        Assert.Equal(kind, failure.Kind);
        Assert.All(values, value => Assert.Contains(value, failure.Text, StringComparison.Ordinal));
    }

    /// <summary>Asks as w2, and returns why there is no answer.</summary>
    private Task<Failure> Ask(WorkerAddress peer, WorkerIdentity? identity) => DuplexPair.OnAThread(async () =>
    {
        DpwaOptions options = Options;
        await using var host = new SocketHost(options, identity);
        try
        {
            IDuplex duplex = await host.ConnectAsync(peer);
            using var link = new Link(duplex, Worker("w2", options, host), NameHash.Of(peer.Name));
            Task asking = link.AskAsync(link.Endpoint.NewEnvelope(MessageType.Ping, to: 0), new Ping()).AsTask();
            await link.ServeAsync(_ => default, _ => { });
            await asking;
            Assert.True(link.HasEnded);
            return link.End.Failure;
        }
        catch (TransportException e)
        {
            return e.Failure;
        }
    });

    private static RpcEndpoint Worker(string name, DpwaOptions options, SocketHost host) =>
        new(new(name, "127.0.0.1", 0), options, new PeerList([]), new Random(1), incarnation: 1, host, new(NullLogger.Instance));

    /// <summary>The worker w1, which serves one connection.</summary>
    private sealed class Server(SocketHost host, WorkerAddress worker, Task<Failure> failure) : IAsyncDisposable
    {
        public WorkerAddress Node => worker;

        /// <summary>Why the connection has ended.</summary>
        public Task<Failure> Failure => failure;

        public static Server Start(DpwaOptions options, WorkerIdentity? identity, ThreadModel threads)
        {
            var host = new SocketHost(options, identity, threads);
            var failure = new TaskCompletionSource<Failure>(TaskCreationOptions.RunContinuationsAsynchronously);
            IReadOnlyList<EndPoint> there = host.Listen(new WorkerAddress("w1", "127.0.0.1", 0), async duplex =>
            {
                using var link = new Link(duplex, Worker("w1", options, host));
                await link.ServeAsync(_ => default, _ => { });
                failure.TrySetResult(link.End.Failure);
            });
            return new(host, new WorkerAddress("w1", "127.0.0.1", DuplexPair.PortOf(there[0])), failure.Task);
        }

        public ValueTask DisposeAsync() => host.DisposeAsync();
    }
}

/// <summary>Repeats the tests with the threads of a relay.</summary>
public sealed class PooledRejectionTests : RejectionTests
{
    private protected override ThreadModel Threads => ThreadModel.Pooled;
}
