using System.Net.Sockets;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Security;
using Dpwa.Tests.Transport.Sockets;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Relays;

/// <summary>Tests a relay on real sockets with TLS, against clients without the key.</summary>
[Collection(NonParallelCollection.Name)]
public sealed class RelaySocketTests : IAsyncDisposable
{
    private const int MaxConnections = 16, Length = 500_000;

    private readonly DpwaOptions _options = new()
    {
        ClusterKey = Identities.Source,
        Discovery = new() { Gossip = 2 },
        Method = "ad-psgd",
        Transport = TransportChoice.Tcp,
        Timeout = TimeSpan.FromSeconds(20),
    };
    private readonly List<IDisposable> _open = [];
    private readonly SocketHost _host;
    private readonly Relay _relay;
    private readonly WorkerAddress _address;

    public RelaySocketTests()
    {
        _host = new(_options, Identities.Of(Relay.Name), ThreadModel.Pooled);
        _relay = new(_options with { MaxConnections = MaxConnections }, _host);
        int port = DuplexPair.PortOf(_host.Listen(new(Relay.Name, "127.0.0.1", 0), _relay.Endpoint.Connections.AcceptedAsync)[0]);
        _address = new("", "127.0.0.1", port);
    }

    /// <summary><see cref="FloodTests"/> sends other bytes to the same code.</summary>
    [Fact]
    [Slow]
    public async Task Workers_merge_through_a_flooded_relay_that_keeps_its_connection_limit()
    {
        byte[] bytes = await WireTests.Hello();
        TcpClient[] flood = [.. Enumerable.Range(0, 10 * MaxConnections).Select(_ => Opened(new TcpClient(_address.Host, _address.Port)))];
        Array.ForEach(flood, client => client.Client.Send(bytes, SocketFlags.None, out _));
        await Eventually.Is(() => _relay.Endpoint.Connections.All().Length <= MaxConnections, "all but so many are closed");

        DpwaConnection[] workers = [Start("w1"), Start("w2")];
        await Eventually.Is(() => workers.All(worker => !worker.Worker.Parts.Addresses!.IsStarting), "both workers are connected");
        float[][] models = [[.. Enumerable.Repeat(1f, Length)], [.. Enumerable.Repeat(3f, Length)]];
        await Task.WhenAll(workers.Zip(models, (worker, model) => Task.Run(() => worker.FinalMerge(model, 1), Token)));

        Assert.All(models, model => Assert.Equal(Length, model.Count(weight => weight == 2)));
        Assert.InRange(_relay.BytesForwarded, 2L * Length * sizeof(float), long.MaxValue);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_relay_forwards_nothing_without_the_key(bool encrypts)
    {
        Start("w1");
        await Eventually.Is(() => _relay.CircuitBroker.Connected.Keys.ToArray() is ["w1"], "the worker is connected");
        WorkerIdentity? other = encrypts ? Identities.Of("w2", key: JoinToken.NewKey()) : null;

        // It trusts the relay, so that only the relay's check is tested.
        await using var stranger = new SocketHost(
            _options, other is null ? null : new WorkerIdentity("w2", other.Certificate.TargetCertificate, Identities.Of("w2").Authority));
        using IDuplex duplex = await stranger.ConnectAsync(_address);
        duplex.Post(Frames.With(Proto.Text(1, "w1"), Frames.Request(MessageType.CircuitRequest, "w2", _options.Cluster)));
        byte[] answer = new byte[Envelope.Size];
        await duplex.MoveAsync(default, answer);

        Failure failure = Assert.Throws<TransportException>(() => MessageChecks.ReadEnvelope(answer, duplex)).Failure;
        Assert.Equal(FailureKind.NotAuthenticated, failure.Kind);
        Assert.Equal(0, _relay.BytesForwarded);
    }

    public async ValueTask DisposeAsync()
    {
        _open.ForEach(open => open.Dispose());
        await _host.DisposeAsync();
    }

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private T Opened<T>(T open)
        where T : IDisposable
    {
        _open.Add(open);
        return open;
    }

    /// <summary>Starts a worker that announces an address at which it does not listen, as one behind NAT does.</summary>
    private DpwaConnection Start(string name) => Opened(new DpwaConnection(name, _options with
    {
        Workers = [new(name, "127.0.0.2", 0) { Listen = "127.0.0.1" }],
        Discovery = _options.Discovery! with { Seeds = [_address.Address] },
    }));
}
