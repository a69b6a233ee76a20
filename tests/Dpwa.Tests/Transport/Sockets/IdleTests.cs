using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests what connections cost on which nothing happens, and that warm ones allocate nothing.</summary>
[Collection(NonParallelCollection.Name)]
public class IdleTests
{
    private const int Many = 100;

    [Fact]
    public async Task Clients_that_send_nothing_hold_no_threads()
    {
        await using var host = new SocketHost(new DpwaOptions(), identity: null);
        var waits = new ConcurrentBag<Task>();
        int port = DuplexPair.PortOf(host.Listen(new WorkerAddress("w1", "127.0.0.1", 0), duplex =>
        {
            waits.Add(duplex.WhenReadableAsync().AsTask());
            return default;
        })[0]);
        var clients = new List<TcpClient>();
        while (clients.Count < Many)
            clients.Add(new TcpClient("127.0.0.1", port));
        await Eventually.Is(() => waits.Count == Many, "all are accepted");

        // The calls have returned, so no thread is in them.
        Assert.All(waits, wait => Assert.False(wait.IsCompleted));
        clients.ForEach(client => client.Dispose());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Long_idle_connections_hold_no_threads_and_resume_when_data_arrives(bool encrypts)
    {
        DuplexPair[] pairs = await Task.WhenAll(Enumerable.Range(0, Many).Select(_ => DuplexPair.Open(encrypts)));
        var threads = new ConcurrentBag<Thread>();
        int continued = 0;
        foreach (DuplexPair pair in pairs)
        {
            pair.Host.Run(async () =>
            {
                threads.Add(Thread.CurrentThread);
                await pair.Server.WhenReadableAsync();
                byte[] received = new byte[1];
                await pair.Server.MoveAsync(default, received);
                Interlocked.Add(ref continued, received[0]);
            });
        }

        await Eventually.Is(() => threads.Count == Many && !threads.Any(thread => thread.IsAlive), "their threads have ended");
        Assert.Equal(0, continued);
        foreach (DuplexPair pair in pairs)
            pair.Client.Post([1]);
        await Eventually.Is(() => continued == Many, "all have continued");
        foreach (DuplexPair pair in pairs)
            await pair.DisposeAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Aborting_ends_the_wait_of_an_idle_connection(bool encrypts)
    {
        await using DuplexPair pair = await DuplexPair.Open(encrypts);
        var ended = new TaskCompletionSource<Moved>(TaskCreationOptions.RunContinuationsAsynchronously);
        Thread? thread = null;
        pair.Host.Run(async () =>
        {
            thread = Thread.CurrentThread;
            await pair.Server.WhenReadableAsync();
            ended.SetResult(await pair.Server.MoveAsync(default, new byte[1]));
        });
        await Eventually.Is(() => thread is { IsAlive: false }, "it is idle");
        pair.Server.Abort();
        Assert.Equal(default, await ended.Task);
    }

    /// <summary>The measured threads are the only ones that do something, because this test runs alone.</summary>
    /// <summary>
    /// Runs in a process without tiered compilation. Otherwise, the runtime recompiles the calls into OpenSSL in the background, and the
    /// first call of the new code allocates 240 bytes. On a busy machine, that happens after any fixed warm-up.
    /// </summary>
    [Fact]
    public async Task A_warm_connection_allocates_nothing()
    {
        const string tiered = "DOTNET_TieredCompilation";
        if (Environment.GetEnvironmentVariable(tiered) == "0")
        {
            await AssertNoAllocations(encrypts: false);
            await AssertNoAllocations(encrypts: true);
            return;
        }

        string[] arguments = [typeof(IdleTests).Assembly.Location, "-method", $"*.{nameof(A_warm_connection_allocates_nothing)}"];
        var start = new ProcessStartInfo("dotnet", arguments) { UseShellExecute = false, RedirectStandardOutput = true };
        start.Environment[tiered] = "0";
        using Process test = Process.Start(start)!;
        string output = await test.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        Assert.True(output.Contains("Total: 1, Errors: 0, Failed: 0, Skipped: 0", StringComparison.Ordinal), output);
    }

    private static async Task AssertNoAllocations(bool encrypts)
    {
        await using DuplexPair pair = await DuplexPair.Open(encrypts);
        Task<long>[] ends = [Measure(pair.Client), Measure(pair.Server)];
        Assert.All(await Task.WhenAll(ends), allocated => Assert.Equal(0, allocated));

        static Task<long> Measure(IDuplex duplex) => DuplexPair.OnAThread(async () =>
        {
            const int warm = 200, measured = 100, length = 1_000_000;
            byte[] send = new byte[length], receive = new byte[length];
            long before = 0;
            for (int i = 0; i < warm + measured; i++)
            {
                if (i == warm)
                    before = GC.GetAllocatedBytesForCurrentThread();
                for (int sent = 0, received = 0; sent < length || received < length;)
                {
                    Moved moved = await duplex.MoveAsync(send.AsMemory(sent), receive.AsMemory(received));
                    (sent, received) = (sent + moved.Sent, received + moved.Received);
                }
            }

            return GC.GetAllocatedBytesForCurrentThread() - before;
        });
    }
}
