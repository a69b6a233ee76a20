using System.Diagnostics;
using System.Reflection;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

/// <summary>Tests how much memory a step allocates after the warm-up.</summary>
[Collection(NonParallelCollection.Name)]
public class AllocationTests
{
    private const int Warm = 30;
    private const int Measured = 51;

    /// <summary>
    /// true if the library is optimized; otherwise, false. In a debug build, the state machine of each async method is
    /// an object on the heap.
    /// </summary>
    private static bool IsOptimized =>
        typeof(DpwaConnection).Assembly.GetCustomAttribute<DebuggableAttribute>() is not { IsJITOptimizerDisabled: true };

    [Theory]
    [InlineData("ad-psgd", TransportChoice.Tcp, false)]
    [InlineData("auto", TransportChoice.Auto, false)]
    [InlineData("ad-psgd", TransportChoice.Tcp, true)]
    [InlineData("ad-psgd", TransportChoice.SharedMemory, false)]
    [InlineData("ad-psgd", TransportChoice.SharedMemory, true)]
    [InlineData("dpwa", TransportChoice.Tcp, false)]
    [InlineData("dpwa", TransportChoice.SharedMemory, false)]
    public async Task A_warm_step_allocates_nothing_in_the_whole_process(string method, TransportChoice transport, bool encrypts)
    {
        Assert.SkipUnless(transport == TransportChoice.Tcp || OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        DpwaOptions options = Mesh.Options with
        {
            Method = method,
            Transport = transport,
            ClusterKey = encrypts ? Identities.Source : null,
        };
        Assert.InRange(await MedianOfSteps(1000, options), 0, IsOptimized ? 0 : 16 * 1024);
    }

    /// <summary>Only with a pull does <c>UpdateWait</c> block the thread.</summary>
    [Fact]
    public async Task A_trainer_that_waits_allocates_nothing()
    {
        await using var mesh = Mesh.Published(2, _ => [1], Mesh.Options with { Method = "dpwa" });
        float[] model = [1];
        long median = await Median(GC.GetAllocatedBytesForCurrentThread, worker =>
        {
            mesh.Workers[worker].UpdateSend(model, 1);
            return mesh.Workers[worker].UpdateWait(model, 1);
        });
        Assert.InRange(median, 0, IsOptimized ? 0 : 1024);
    }

    /// <summary>
    /// The reason why no peer could be asked is formatted only if it is needed. Once, every step after a peer's failure
    /// formatted it, which allocated 896 bytes.
    /// </summary>
    [Fact]
    public async Task A_warm_step_allocates_nothing_after_a_peer_has_failed()
    {
        await using var mesh = Mesh.Start(2);
        float[][] models = [[1], [1]];
        Assert.Equal(UpdateOutcome.NoPeer, mesh.Step(0, models[0]).Outcome);
        mesh.Step(1, models[1]);
        long median = await Median(GC.GetAllocatedBytesForCurrentThread, worker => mesh.Step(worker, models[worker]));
        Assert.InRange(median, 0, IsOptimized ? 0 : 1024);
    }

    /// <summary>
    /// A bug of the Python library dpwa: it copies its buffer again for each chunk received, so throughput falls as
    /// models grow.
    /// </summary>
    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    public async Task An_exchange_of_4_MB_allocates_nothing(string method)
    {
        // A debug build allocates an object for each call and chunk, but far less than a copy of the model.
        Assert.InRange(await MedianOfSteps(1 << 20, Mesh.Options with { Method = method }), 0, IsOptimized ? 0 : 256 * 1024);
    }

    /// <summary>A program may train one model after the other. A pool of the process once kept the snapshots of earlier ones.</summary>
    [Fact]
    public async Task Nothing_keeps_a_closed_worker_in_memory()
    {
        WeakReference state = await Task.Run(async () =>
        {
            await using var mesh = Mesh.Published(2, _ => [1]);
            await Median(() => 0, worker => mesh.Step(worker, [1]));
            return new WeakReference(Inside.StateOf(mesh.Workers[0]));
        });
        await Eventually.Is(IsCollected, "the snapshots are collected");

        bool IsCollected()
        {
            GC.Collect();
            return !state.IsAlive;
        }
    }

    /// <summary>Measures whole exchanges: both workers, on all threads.</summary>
    private static async Task<long> MedianOfSteps(int length, DpwaOptions options)
    {
        float[][] models = [new float[length], new float[length]];
        await using var mesh = Mesh.Published(2, i => models[i], options);
        return await Median(() => GC.GetTotalAllocatedBytes(precise: true), worker => mesh.Step(worker, models[worker]));
    }

    /// <summary>
    /// Returns the bytes that a typical step allocates, while two workers take turns. A sum would include what the test runner allocates
    /// now and then. The steps have a thread of their own, because waiting on the thread pool needs a task.
    /// </summary>
    private static Task<long> Median(Func<long> allocated, Func<int, UpdateResult> stepOf) => Mesh.OnAThread(() =>
    {
        long[] steps = new long[Warm + Measured];
        for (int step = 0; step < steps.Length; step++)
        {
            long before = allocated();
            UpdateResult result = stepOf(step % 2);
            steps[step] = allocated() - before;
            Assert.Equal(UpdateOutcome.Averaged, result.Outcome);
        }

        return steps[Warm..].Order().ElementAt(Measured / 2);
    });
}
