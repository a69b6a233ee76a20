using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Monitoring;
using Dpwa.Relays;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Sockets;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Security;

/// <summary>Tests what a client or a server without the key can cause with its handshake: a counted rejection, and nothing else.</summary>
[Collection(NonParallelCollection.Name)]
public sealed class StrangerTests : IAsyncDisposable
{
    private const int Attempts = 5;

    private static readonly DpwaOptions Options = new() { Timeout = TimeSpan.FromSeconds(20), Discovery = new() { Gossip = 2 } };

    private readonly RecordingLogs _logs = new();
    private readonly RejectedClients _rejected = new();
    private readonly List<SocketHost> _hosts = [];

    [Theory]
    [InlineData(ThreadModel.Dedicated)]
    [InlineData(ThreadModel.Pooled)]
    public async Task A_malformed_certificate_is_a_counted_rejection_that_is_logged_once(object threads)
    {
        int port = Listen(Identities.Member(Relay.Name), (ThreadModel)threads);

        for (int attempt = 0; attempt < Attempts; attempt++)
            await TryToConnectAsync(port, Malformed());

        await Eventually.Is(() => _rejected.Count == Attempts, "all are counted");
        await _logs.Logged(nameof(LogMessages.ClientRejected));
        Assert.Equal(nameof(LogMessages.ClientRejected), Assert.Single(_logs.Lines).Event);
    }

    [Theory]
    [InlineData(ThreadModel.Dedicated)]
    [InlineData(ThreadModel.Pooled)]
    public async Task A_client_that_hangs_up_in_its_handshake_is_counted_but_not_logged(object threads)
    {
        int port = Listen(Identities.Member(Relay.Name), (ThreadModel)threads);

        using (RawClient client = await RawClient.Connect(port))
        {
            await client.Send(await WireTests.Hello());
            await client.Exactly(1);
        }

        await Eventually.Is(() => _rejected.Count == 1, "it is counted");
        Assert.Empty(_logs.Lines);
    }

    [Fact]
    public async Task A_server_with_a_malformed_certificate_fails_to_authenticate()
    {
        int port = Listen(Malformed(), ThreadModel.Dedicated);
        await using var client = new SocketHost(Options, Identities.Member("w1"));

        TransportException error =
            await Assert.ThrowsAsync<TransportException>(async () => await client.ConnectAsync(new("", "127.0.0.1", port)));

        Assert.Equal(FailureKind.NotAuthenticated, error.Failure.Kind);
    }

    [Fact]
    public async Task No_address_in_a_certificate_is_contacted()
    {
        using var trap = new TcpListener(IPAddress.Loopback, 0);
        trap.Start();
        string[] urls = [$"http://{trap.LocalEndpoint}/"];
        WorkerIdentity stranger = Identities.Stranger(
            "w1",
            new X509AuthorityInformationAccessExtension(ocspUris: urls, caIssuersUris: urls),
            CertificateRevocationListBuilder.BuildCrlDistributionPointExtension(urls));
        int port = Listen(Identities.Member(Relay.Name), ThreadModel.Pooled);
        await using var client = new SocketHost(Options, Identities.Member("w2"));
        var strangersAddress = new WorkerAddress("", "127.0.0.1", Listen(stranger, ThreadModel.Dedicated));

        await TryToConnectAsync(port, stranger);
        await Eventually.Is(() => _rejected.Count == 1, "the client is rejected");
        await Assert.ThrowsAsync<TransportException>(async () => await client.ConnectAsync(strangersAddress));

        Assert.False(trap.Pending());
    }

    public async ValueTask DisposeAsync()
    {
        foreach (SocketHost host in _hosts)
            await host.DisposeAsync();
        _logs.Dispose();
        _rejected.Dispose();
    }

    /// <summary>Returns an identity whose list of certificate policies is an ASN.1 NULL.</summary>
    private static WorkerIdentity Malformed() => Identities.Stranger("w1", new X509Extension("2.5.29.32", [5, 0], critical: false));

    private static async Task TryToConnectAsync(int port, WorkerIdentity identity)
    {
        await using var host = new SocketHost(Options, identity);
        await DuplexPair.OnAThread(async () =>
        {
            using IDuplex duplex = await host.ConnectAsync(new(Relay.Name, "127.0.0.1", port));
            return await duplex.MoveAsync(default, new byte[100]);
        });
    }

    /// <summary>Starts a relay, and returns its port.</summary>
    private int Listen(WorkerIdentity identity, ThreadModel threads)
    {
        var host = new SocketHost(Options, identity, threads);
        _hosts.Add(host);
        RpcEndpoint endpoint = new Relay(Options with { LoggerFactory = _logs }, host).Endpoint;
        return DuplexPair.PortOf(host.Listen(new(Relay.Name, "127.0.0.1", 0), endpoint.Connections.AcceptedAsync)[0]);
    }
}
