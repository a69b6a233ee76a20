using Dpwa.Simulation.Machines;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Rpc;

/// <summary>
/// Tests that a member 100 ms away gets through its handshake in a flood, with the default limit. As behind a tunnel, its ClientHello
/// arrives 50 ms after its connection, and its first request 100 ms after that.
/// </summary>
public class HighLatencyPeerTests
{
    private const int Tries = 120, FloodSeconds = 6;
    private const ulong MemberSource = 1;

    private readonly VirtualCluster _cluster = new(
        new DpwaOptions { Workers = [new("w0", "h", 1), new("w1", "h", 2)] }, ParameterLayout.Flat(1), seed: 1, new() { Latency = 0 });

    private int _served;

    [Theory]
    [InlineData(1800, false)]
    [InlineData(1800, true)]
    [InlineData(4000, true)]
    public void A_flood_from_a_peers_own_address_does_not_lock_it_out(int rate, bool sendsHello)
    {
        Run(rate, sendsHello, source: _ => MemberSource);
        Assert.InRange(_served, sendsHello ? Tries / 4 : Tries, Tries);
    }

    [Theory]
    [Slow]
    [InlineData(5000, false)]
    [InlineData(5000, true)]
    public void A_flood_from_a_few_other_addresses_never_evicts_a_peer(int rate, bool sendsHello)
    {
        Run(rate, sendsHello, source: i => 2 + (ulong)i % 10);
        Assert.Equal(Tries, _served);
    }

    [Fact]
    public void A_silent_flood_from_many_addresses_does_not_abort_a_peers_handshake()
    {
        Run(rate: 1800, sendsHello: false, source: i => 2 + (ulong)i);
        Assert.Equal(Tries, _served);
    }

    /// <summary>Changes the target of the flood.</summary>
    protected void ReplaceWorkerWithRelay()
    {
        _cluster.Kill(0);
        _cluster.StartRelay(0, new() { Discovery = new() { Gossip = 2 } });
    }

    private static TimeSpan Milliseconds(double count) => TimeSpan.FromMilliseconds(count);

    /// <summary>The member tries to connect from the second second of the flood on, often enough to measure a share.</summary>
    private void Run(int rate, bool sendsHello, Func<int, ulong> source)
    {
        HandshakeStage stage = sendsHello ? HandshakeStage.Answered : HandshakeStage.Waiting;
        foreach (int i in Enumerable.Range(0, FloodSeconds * rate))
            _cluster.After(Milliseconds(i * 1000.0 / rate), () => Connect(source(i)).Server.Stage = stage);
        foreach (int i in Enumerable.Range(0, Tries))
            _cluster.After(Milliseconds(1000.1 + 40 * i), ConnectMember);
        _cluster.Run(TimeSpan.FromSeconds(FloodSeconds));
    }

    private void ConnectMember()
    {
        (VirtualDuplex client, Handshaking server) = Connect(MemberSource);
        _cluster.After(Milliseconds(50), () => server.Stage = HandshakeStage.Answered);
        _cluster.After(Milliseconds(150), () => _cluster[1].Host.Run(async () =>
        {
            client.Post(Frames.Of(Frames.Request(MessageType.Ping, "w1")));
            if (await client.MoveAsync(default, new byte[1]) is { Received: 1 })
                _served++;
        }));
    }

    private (VirtualDuplex Client, Handshaking Server) Connect(ulong source)
    {
        VirtualHost worker = _cluster.Host(0)!;
        (VirtualDuplex client, VirtualDuplex accepted) = VirtualDuplex.Pair(_cluster[1].Host, worker);
        var server = new Handshaking(accepted, source);
        worker.Run(() => worker.Accept!(server));
        return (client, server);
    }

    /// <summary>A virtual connection with the source and the stage that the test chooses.</summary>
    private sealed class Handshaking(VirtualDuplex inner, ulong source) : IDuplex
    {
        public string Remote => inner.Remote;

        public string? Identity => null;

        public ulong Source => source;

        public HandshakeStage Stage { get; set; }

        public void Post(ReadOnlySpan<byte> message) => inner.Post(message);

        public ValueTask WhenReadableAsync() => default;

        public ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive) => inner.MoveAsync(send, receive);

        public void Abort() => inner.Abort();

        public void Dispose() => inner.Dispose();
    }
}

/// <summary>Runs the same floods against a relay.</summary>
public sealed class HighLatencyRelayPeerTests : HighLatencyPeerTests
{
    public HighLatencyRelayPeerTests() => ReplaceWorkerWithRelay();
}
