using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests how connections move bytes.</summary>
public class DuplexTests
{
    [Theory]
    [InlineData(false, "127.0.0.1")]
    [InlineData(false, "::1")]
    [InlineData(false, "localhost")]
    [InlineData(true, "127.0.0.1")]
    public async Task Both_directions_move_at_once_on_one_thread(bool encrypts, string address)
    {
        if (address == "::1")
            IPv6.SkipWithout();
        await using DuplexPair pair = await DuplexPair.Open(encrypts, address);
        byte[][] sent = [Bytes(20_000_000, seed: 1), Bytes(20_000_001, seed: 2)];
        byte[][] received = await Task.WhenAll(
            DuplexPair.OnAThread(() => Exchange(pair.Client, sent[0], sent[1].Length)),
            DuplexPair.OnAThread(() => Exchange(pair.Server, sent[1], sent[0].Length)));
        Assert.True(sent[1].AsSpan().SequenceEqual(received[0]) && sent[0].AsSpan().SequenceEqual(received[1]), "bytes have changed");
    }

    /// <summary>Whoever sends must not depend on the other side to send, too.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task One_direction_moves_while_the_other_one_is_silent(bool encrypts)
    {
        await using DuplexPair pair = await DuplexPair.Open(encrypts);
        byte[] sent = Bytes(20_000_000, seed: 1);
        Task<byte[]> receiving = DuplexPair.OnAThread(() => Exchange(pair.Server, [], sent.Length));

        // The client would take an answer, but there is none.
        await DuplexPair.OnAThread(async () =>
        {
            for (int at = 0; at < sent.Length;)
                at += (await pair.Client.MoveAsync(sent.AsMemory(at), new byte[1])).Sent;
            return true;
        });
        byte[] received = await receiving;
        Assert.True(sent.AsSpan().SequenceEqual(received), "bytes have changed");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_message_can_be_posted_while_another_thread_receives(bool encrypts)
    {
        await using DuplexPair pair = await DuplexPair.Open(encrypts);
        Task<byte[]> answer = DuplexPair.OnAThread(() => Exchange(pair.Client, [], length: 3));
        pair.Client.Post([1, 2, 3]);
        pair.Server.Post(await DuplexPair.OnAThread(() => Exchange(pair.Server, [], length: 3)));
        Assert.Equal([1, 2, 3], await answer);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Aborting_ends_a_call_that_receives_and_one_that_sends(bool encrypts)
    {
        await using DuplexPair receives = await DuplexPair.Open(encrypts), sends = await DuplexPair.Open(encrypts);
        Task<Moved> receiving = DuplexPair.OnAThread(async () => await receives.Client.MoveAsync(default, new byte[1]));
        Task<Moved> sending = DuplexPair.OnAThread(async () =>
        {
            // Nobody receives, so that the system does not take more at some point.
            Moved moved;
            do
                moved = await sends.Client.MoveAsync(new byte[1_000_000], default);
            while (moved != default);
            return moved;
        });
        receives.Client.Abort();
        sends.Client.Abort();
        Assert.Equal(default, await receiving);
        Assert.Equal(default, await sending);
        Assert.Equal(default, await receives.Client.MoveAsync(new byte[1], default));
        receives.Client.Post([1]);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_host_that_shuts_down_ends_its_connections(bool encrypts)
    {
        await using DuplexPair pair = await DuplexPair.Open(encrypts);
        Task<Moved> receiving = DuplexPair.OnAThread(async () => await pair.Client.MoveAsync(default, new byte[1]));
        await pair.Host.DisposeAsync();
        Assert.Equal(default, await receiving);
    }

    [Fact]
    public async Task Within_a_host_TCP_does_not_pace_its_packets()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Elsewhere a program does not choose.");
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(listener.LocalEndpoint, TestContext.Current.CancellationToken);
        using var connection = new NonBlockingSocket(socket, isAccepted: false);

        const int tcp = 6, congestion = 13;
        byte[] name = new byte[16];
        int length = socket.GetRawSocketOption(tcp, congestion, name);
        Assert.Equal("reno", Encoding.ASCII.GetString(name, 0, length).TrimEnd('\0'));
    }

    /// <summary>Some systems, such as Windows Server 2016, lack socket options.</summary>
    [Fact]
    public async Task A_connection_works_without_the_options_of_TCP()
    {
        // Sockets of this family reject all options of TCP.
        using var folder = new TemporaryFolder();
        using var listener = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(folder["socket"]));
        listener.Listen();
        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(listener.LocalEndPoint!, TestContext.Current.CancellationToken);
        using var client = new TcpDuplex(new NonBlockingSocket(socket, isAccepted: false), "server");
        Socket accepted = await listener.AcceptAsync(TestContext.Current.CancellationToken);
        using var server = new TcpDuplex(new NonBlockingSocket(accepted, isAccepted: true), "client");
        client.Post([7]);
        Assert.Equal([7], await Exchange(server, [], length: 1));
    }

    private static async Task<byte[]> Exchange(IDuplex duplex, byte[] send, int length)
    {
        byte[] received = new byte[length];
        for (int sent = 0, have = 0; sent < send.Length || have < length;)
        {
            // Both grow and shrink, so that they do not fit the pieces that the network has.
            int most = 1 + (sent + have) % 300_007;
            Moved moved = await duplex.MoveAsync(
                send.AsMemory(sent), received.AsMemory(have, Math.Min(most, length - have)));
            Assert.NotEqual(default, moved);
            (sent, have) = (sent + moved.Sent, have + moved.Received);
        }

        return received;
    }

    private static byte[] Bytes(int length, int seed)
    {
        byte[] bytes = new byte[length];
        new Random(seed).NextBytes(bytes);
        return bytes;
    }
}
