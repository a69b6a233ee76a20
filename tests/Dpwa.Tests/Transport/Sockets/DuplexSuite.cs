using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests how connections move bytes, with each thread model.</summary>
public abstract class DuplexSuite
{
    private protected abstract ThreadModel Threads { get; }

    [Theory]
    [InlineData(false, "127.0.0.1")]
    [InlineData(false, "::1")]
    [InlineData(false, "localhost")]
    [InlineData(true, "127.0.0.1")]
    public async Task Both_directions_move_at_once_on_one_thread(bool encrypts, string address)
    {
        if (address == "::1")
            IPv6.SkipWithout();
        await using DuplexPair pair = await Open(encrypts, address);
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
        await using DuplexPair pair = await Open(encrypts);
        byte[] sent = Bytes(20_000_000, seed: 1);
        Task<byte[]> receiving = DuplexPair.OnAThread(() => Exchange(pair.Client, [], sent.Length));

        // The server would take an answer, but there is none.
        await DuplexPair.OnAThread(async () =>
        {
            for (int at = 0; at < sent.Length;)
                at += (await pair.Server.MoveAsync(sent.AsMemory(at), new byte[1])).Sent;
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
        await using DuplexPair pair = await Open(encrypts);
        Task<byte[]> answer = DuplexPair.OnAThread(() => Exchange(pair.Server, [], length: 3));
        pair.Server.Post([1, 2, 3]);
        pair.Client.Post(await DuplexPair.OnAThread(() => Exchange(pair.Client, [], length: 3)));
        Assert.Equal([1, 2, 3], await answer);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Aborting_ends_a_call_that_receives_and_one_that_sends(bool encrypts)
    {
        await using DuplexPair receives = await Open(encrypts), sends = await Open(encrypts);
        Task<Moved> receiving = DuplexPair.OnAThread(async () => await receives.Server.MoveAsync(default, new byte[1]));
        Task<Moved> sending = DuplexPair.OnAThread(async () =>
        {
            // Nobody receives, so that the system does not take more at some point.
            Moved moved;
            do
                moved = await sends.Server.MoveAsync(new byte[1_000_000], default);
            while (moved != default);
            return moved;
        });
        receives.Server.Abort();
        sends.Server.Abort();
        Assert.Equal(default, await receiving);
        Assert.Equal(default, await sending);
        Assert.Equal(default, await receives.Server.MoveAsync(new byte[1], default));
        receives.Server.Post([1]);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_host_that_shuts_down_ends_its_connections(bool encrypts)
    {
        await using DuplexPair pair = await Open(encrypts);
        Task<Moved> receiving = DuplexPair.OnAThread(async () => await pair.Server.MoveAsync(default, new byte[1]));
        await pair.Host.DisposeAsync();
        Assert.Equal(default, await receiving);
    }

    private protected Task<DuplexPair> Open(bool encrypts, string address = "127.0.0.1") => DuplexPair.Open(encrypts, address, Threads);

    private protected static async Task<byte[]> Exchange(IDuplex duplex, byte[] send, int length)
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

    private protected static byte[] Bytes(int length, int seed)
    {
        byte[] bytes = new byte[length];
        new Random(seed).NextBytes(bytes);
        return bytes;
    }
}
