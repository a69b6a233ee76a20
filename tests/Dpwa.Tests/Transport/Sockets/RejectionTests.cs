using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Peers;
using Dpwa.Run.StateTransfer;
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

/// <summary>Tests connections that fail. The errors say why, on both sides if the peer is a worker.</summary>
public class RejectionTests
{
    private const int Limit = 60_000;

    private readonly ManualTime _time = new();

    private DpwaOptions Options => new() { Timeout = TimeSpan.FromSeconds(20), TimeProvider = _time };

    [Theory(Timeout = Limit)]
    [InlineData("another authority", IdentityFault.OtherAuthority, "")]
    [InlineData("expired", IdentityFault.Expired, "20*")]
    [InlineData("not yet valid", IdentityFault.NotYetValid, "20*")]
    [InlineData("another use", IdentityFault.OtherUse, "NotValidForUsage*")]
    [InlineData("O=somebody, CN=", IdentityFault.OtherUse, "*subject*")]
    public async Task A_worker_with_the_wrong_certificate_is_rejected_and_both_say_why(string fault, object expected, string detail)
    {
        string found = Found((IdentityFault)expected, detail), told = Told((IdentityFault)expected);
        await Meet(Identities.Member("w1"), Wrong("w2"), found, told);
        await Meet(Wrong("w1"), Identities.Member("w2"), told, found);

        WorkerIdentity Wrong(string name) => fault switch
        {
            "another authority" => Identities.OfAnotherAuthority(name),
            "expired" => Identities.Expired(name),
            "not yet valid" => Identities.NotYetValid(name),
            "another use" => Identities.ForAnotherUse(name),
            _ => Identities.WithSubject(name, fault + name),
        };
    }

    [Fact(Timeout = Limit)]
    public Task A_server_with_the_certificate_of_another_worker_is_rejected_and_both_say_why() => Meet(
        Identities.Member("w3"),
        Identities.Member("w2"),
        Told(IdentityFault.OtherName),
        Found(IdentityFault.OtherName, "w3"));

    [Fact(Timeout = Limit)]
    public Task A_client_that_uses_the_name_of_another_is_rejected_and_both_say_why() => Meet(
        Identities.Member("w1"),
        Identities.Member("w3"),
        Found(IdentityFault.OtherSender, "w3"),
        Told(IdentityFault.OtherSender));

    [Fact(Timeout = Limit)]
    public Task A_client_without_encryption_is_rejected_by_a_worker_with_it_and_both_say_why() => Meet(
        Identities.Member("w1"),
        null,
        Found(IdentityFault.NotEncrypted),
        Told(IdentityFault.NotEncrypted));

    [Fact(Timeout = Limit)]
    public Task A_client_with_encryption_is_rejected_by_a_worker_without_it_and_both_say_why() => Meet(
        null,
        Identities.Member("w2"),
        Found(IdentityFault.Encrypted),
        Told(IdentityFault.Encrypted));

    [Fact(Timeout = Limit)]
    public async Task A_client_without_a_certificate_is_rejected_and_both_say_why()
    {
        await using var server = Server.Start(Options, Identities.Member("w1"));
        using RawClient client = await RawClient.ConnectWithTls(server.Node.Port);
        WireMessage answer = await client.Ask(Frames.Request(MessageType.Ping, "w2"));
        Assert.Equal(
            (MessageType.Refusal, RefusalReason.NotAuthenticated, IdentityFault.NoCertificate, NameHash.Of("w1")),
            (answer.Type, answer.Reason, answer.Fault, answer.Sender));
        Assert.Equal(0, await client.UntilClosed());
        Assert.Matches(Found(IdentityFault.NoCertificate), (await server.Failure).Text);
    }

    /// <summary>A rejected client gets only a limited time to keep sending.</summary>
    [Theory(Timeout = Limit)]
    [InlineData(true, (byte)'D')]
    [InlineData(false, (byte)22)]
    public async Task A_client_that_is_rejected_and_keeps_sending_is_disconnected(bool encrypts, byte first)
    {
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null);
        using RawClient client = await RawClient.Connect(server.Node.Port);
        byte[] bytes = new byte[1024 * 1024];
        Array.Fill(bytes, first);
        await client.Flood(bytes);
        Assert.Equal(FailureKind.NotAuthenticated, (await server.Failure).Kind);
    }

    [Theory(Timeout = Limit)]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_protocol_mismatch_is_reported(bool encrypts)
    {
        byte[] http = Encoding.ASCII.GetBytes("GET / HTTP/1.1\r\nHost: w1\r\n\r\n".PadRight(Envelope.Size));
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null);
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

    [Theory(Timeout = Limit)]
    [InlineData(false, FailureKind.TimedOut, "evil at 127.0.0.1:* did not respond within 20 s")]
    [InlineData(true, FailureKind.TimedOut,
        "evil at 127.0.0.1:* accepted the connection but did not complete the TLS handshake within 20 s")]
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
    [Theory(Timeout = Limit)]
    [InlineData(true, "")]
    [InlineData(true, "\u0016\u0003")]
    [InlineData(false, "")]
    [InlineData(false, "DPWA")]
    public async Task A_client_that_sends_no_complete_message_is_disconnected_after_the_timeout(bool encrypts, string bytes)
    {
        await using var server = Server.Start(Options, encrypts ? Identities.Member("w1") : null);
        using RawClient client = await RawClient.Connect(server.Node.Port);
        await client.Send(Encoding.Latin1.GetBytes(bytes));
        await _time.ExpireAsync();
        Assert.Equal(new Failure(FailureKind.TimedOut, "a client connected but sent no complete request"), await server.Failure);
        Assert.Equal(0, await client.UntilClosed());
    }

    [Fact(Timeout = Limit)]
    public async Task An_address_without_a_listener_is_reported()
    {
        using var closed = new ClosedPort();
        var gone = new WorkerAddress("w1", "127.0.0.1", closed.Number);
        AssertFailure(await Ask(gone, null), FailureKind.Unreachable, $"{gone}", "connection refused");
    }

    /// <summary>A listener with a full backlog simulates a host that drops packets.</summary>
    [Fact(Timeout = Limit)]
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

    /// <summary>Connects w2 to w1, and checks what both say.</summary>
    private async Task Meet(WorkerIdentity? server, WorkerIdentity? client, string serverSays, string clientSays)
    {
        await using var w1 = Server.Start(Options, server);
        Failure ofClient = await Ask(w1.Node, client), ofServer = await w1.Failure;
        Assert.Matches(clientSays, ofClient.Text);
        Assert.Matches(serverSays, ofServer.Text);
        Assert.Equal((FailureKind.NotAuthenticated, FailureKind.NotAuthenticated), (ofClient.Kind, ofServer.Kind));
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

        public static Server Start(DpwaOptions options, WorkerIdentity? identity)
        {
            var host = new SocketHost(options, identity);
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
