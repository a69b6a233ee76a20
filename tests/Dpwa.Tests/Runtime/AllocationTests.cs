using System.Diagnostics;
using System.Reflection;
using Dpwa.Protocol;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runtime;

/// <summary>Tests how much memory a step allocates after the warm-up.</summary>
[Collection(AloneCollection.Name)]
public class AllocationTests
{
    private const int Limit = 120_000;
    private const int Warm = 30;
    private const int Measured = 51;

    /// <summary>
    /// true if the library is optimized; otherwise, false. In a debug build, the state machine of each async method is
    /// an object on the heap.
    /// </summary>
    private static bool IsOptimized =>
        typeof(DpwaConnection).Assembly.GetCustomAttribute<DebuggableAttribute>() is not { IsJITOptimizerDisabled: true };

    [Fact(Timeout = Limit)]
    public async Task A_warm_step_allocates_nothing_on_the_trainers_thread()
    {
        await using var mesh = Mesh.Published(2, i => Filled(1000, i), Options(TransportChoice.Tcp));
        long median = Median(await OnAThread(() => Steps(mesh, 1000, GC.GetAllocatedBytesForCurrentThread)));
        Assert.InRange(median, 0, IsOptimized ? 0 : 1024);
    }

    /// <summary>Measures the whole process: both workers, on all threads.</summary>
    [Theory(Timeout = Limit)]
    [InlineData(TransportChoice.Tcp, false)]
    [InlineData(TransportChoice.SharedMemory, false)]
    [InlineData(TransportChoice.Tcp, true)]
    [InlineData(TransportChoice.SharedMemory, true)]
    public async Task A_warm_step_allocates_nothing_in_the_whole_process(TransportChoice transport, bool encrypts)
    {
        Assert.SkipUnless(transport == TransportChoice.Tcp || OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        await using var mesh = Mesh.Published(
            2, i => Filled(1000, i), Options(transport) with { ClusterKey = encrypts ? Identities.Source : null });
        long median = Median(await OnAThread(() => Steps(mesh, 1000, () => GC.GetTotalAllocatedBytes(precise: true))));
        Assert.InRange(median, 0, IsOptimized ? 0 : 16 * 1024);
    }

    /// <summary>
    /// Gossip averaging goes on after the step, so only the sum of many steps says what one allocates. A busy machine may cause more, such
    /// as the thread for a connection that has waited long, so the best of some rounds counts.
    /// </summary>
    [Theory(Timeout = Limit)]
    [InlineData(TransportChoice.Tcp, PayloadCodec.Float32)]
    [InlineData(TransportChoice.Tcp, PayloadCodec.Difference)]
    [InlineData(TransportChoice.SharedMemory, PayloadCodec.Float32)]
    public async Task Gossip_averaging_allocates_nothing(TransportChoice transport, PayloadCodec codec)
    {
        Assert.SkipUnless(transport == TransportChoice.Tcp || OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        const int steps = 100, rounds = 5;
        DpwaOptions options = GossipMethods.Options("ad-psgd") with
        {
            Seed = 1,
            Timeout = TimeSpan.FromSeconds(20),
            Transport = transport,
            Codec = codec,
        };
        await using var mesh = Mesh.Published(2, i => Filled(1000, i), options);
        long[] allocated = await OnAThread(() => [.. Enumerable.Range(0, rounds).Select(_ => Train())]);
        Assert.InRange(allocated.Min() / steps, 0, IsOptimized ? 10 : 16 * 1024);

        long Train()
        {
            float[] values = new float[1000];
            long before = GC.GetTotalAllocatedBytes(precise: true);
            for (int step = 0; step < steps; step++)
            {
                DpwaConnection node = mesh.Nodes[step % 2];
                node.UpdateSend(values, 1);
                Thread.Sleep(1);
                node.UpdateWait(values, 1);
            }

            return GC.GetTotalAllocatedBytes(precise: true) - before;
        }
    }

    /// <summary>
    /// The reason why no peer could be asked is formatted only if it is needed. Once, every step after a peer's failure
    /// formatted it, which allocated 896 bytes.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task A_warm_step_allocates_nothing_after_a_peer_has_failed()
    {
        await using var mesh = Mesh.Start(2, Options(TransportChoice.Tcp, TimeProvider.System));
        float[] values = Filled(1000, 1);
        Assert.NotEqual(UpdateOutcome.Averaged, Step(mesh.Nodes[0], values).Outcome);
        Assert.Equal(UpdateOutcome.Averaged, Step(mesh.Nodes[1], values).Outcome);
        while (Step(mesh.Nodes[0], values).Outcome != UpdateOutcome.Averaged)
        {
            // Back-off: the peer had nothing to send at first.
        }

        Step(mesh.Nodes[1], values);
        long median = Median(await OnAThread(() => Steps(mesh, 1000, GC.GetAllocatedBytesForCurrentThread)));
        Assert.InRange(median, 0, IsOptimized ? 0 : 1024);
    }

    /// <summary>
    /// A bug of the Python library dpwa: it copies its buffer again for each chunk received, so throughput falls as
    /// models grow.
    /// </summary>
    [Fact(Timeout = Limit)]
    public async Task An_exchange_of_16_MB_allocates_no_more_than_one_of_1_MB()
    {
        long small = await MedianOfExchanges(1 << 18);
        long large = await MedianOfExchanges(1 << 22);

        // A debug build allocates an object for each call and chunk. One copy of the model would still be sixty times
        // larger.
        Assert.InRange(large, 0, small + (IsOptimized ? 16 * 1024 : 256 * 1024));
    }

    /// <summary>A program may train one model after the other. A pool of the process once kept the snapshots of earlier ones.</summary>
    [Fact(Timeout = Limit)]
    public async Task Nothing_keeps_a_closed_worker_in_memory()
    {
        WeakReference state = await Task.Run(async () =>
        {
            await using var mesh = Mesh.Published(2, i => Filled(1000, i), Options(TransportChoice.Tcp));
            Steps(mesh, 1000, () => 0);
            return new WeakReference(Inside.StateOf(mesh.Nodes[0]));
        });
        await Eventually.Is(IsCollected, "the snapshots are collected");

        bool IsCollected()
        {
            GC.Collect();
            return !state.IsAlive;
        }
    }

    private static async Task<long> MedianOfExchanges(int length)
    {
        await using var mesh = Mesh.Published(2, i => Filled(length, i), Options(TransportChoice.Tcp));
        return Median(await OnAThread(() => Steps(mesh, length, () => GC.GetTotalAllocatedBytes(precise: true))));
    }

    private static DpwaOptions Options(TransportChoice transport, TimeProvider? time = null) =>
        new()
        {
            Method = "dpwa",
            Seed = 1,
            Timeout = TimeSpan.FromSeconds(20),
            Transport = transport,
            TimeProvider = time ?? new StandingTime(),
        };

    /// <summary>Returns the number of bytes that each step allocates. The workers take turns.</summary>
    private static long[] Steps(Mesh mesh, int length, Func<long> allocated)
    {
        float[] values = Filled(length, 1);
        long[] steps = new long[Warm + Measured];
        for (int step = 0; step < steps.Length; step++)
        {
            DpwaConnection node = mesh.Nodes[step % 2];
            long before = allocated();
            UpdateResult result = Step(node, values);
            steps[step] = allocated() - before;
            Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
        }

        return steps[Warm..];
    }

    private static UpdateResult Step(DpwaConnection node, float[] values)
    {
        node.UpdateSend(values, 1);
        return node.UpdateWait(values, 1);
    }

    /// <summary>
    /// Runs the steps on a thread of their own, like a trainer's. On the thread pool, waiting would need a task.
    /// </summary>
    private static Task<long[]> OnAThread(Func<long[]> steps) =>
        Task.Factory.StartNew(steps, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    private static long Median(long[] steps) => steps.Order().ElementAt(steps.Length / 2);

    private static float[] Filled(int length, float value) => [.. Enumerable.Repeat(value, length)];
}
