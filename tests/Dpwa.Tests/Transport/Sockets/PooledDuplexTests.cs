using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests the connections of a relay. A call that would block a thread hangs these tests.</summary>
public sealed class PooledDuplexTests : DuplexSuite
{
    private protected override ThreadModel Threads => ThreadModel.Pooled;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_call_that_waits_for_data_holds_no_thread(bool encrypts)
    {
        await using DuplexPair pair = await Open(encrypts);
        byte[] received = new byte[1];

        Task<Moved> receiving = pair.Server.MoveAsync(default, received).AsTask();
        Assert.False(receiving.IsCompleted);
        pair.Client.Post([7]);

        Assert.Equal((1, 7), ((await receiving).Received, (int)received[0]));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_client_that_does_not_read_holds_no_thread_and_loses_nothing(bool encrypts)
    {
        await using DuplexPair pair = await Open(encrypts);
        byte[] sent = Bytes(20_000_000, seed: 1);

        Task sending = Exchange(pair.Server, sent, length: 0);
        Assert.False(sending.IsCompleted);
        byte[] received = await DuplexPair.OnAThread(() => Exchange(pair.Client, [], sent.Length));

        await sending;
        Assert.True(sent.AsSpan().SequenceEqual(received), "bytes have changed");
    }

    [Fact]
    public async Task A_connection_that_never_has_to_wait_does_not_keep_its_thread()
    {
        await using DuplexPair pair = await Open(encrypts: false);

        bool hasMovedToPool = await DuplexPair.OnAThread(async () =>
        {
            for (int i = 0; i < 100; i++)
                await pair.Server.MoveAsync(new byte[1], default);
            return Thread.CurrentThread.IsThreadPoolThread;
        });

        Assert.True(hasMovedToPool);
    }
}
