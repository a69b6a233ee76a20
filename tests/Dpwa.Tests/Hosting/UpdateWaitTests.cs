using System.Collections.Concurrent;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hosting;

/// <summary>
/// Tests that UpdateWait blocks only its caller, never the exchange that it waits for. <see cref="OneCoreTests"/> runs
/// these tests again on one core.
/// </summary>
public class UpdateWaitTests
{
    private const int Length = 10_000;

    /// <summary>Only with a pull does <c>UpdateWait</c> wait for the whole exchange.</summary>
    private static readonly DpwaOptions Options = Mesh.Options with { Method = "dpwa" };

    public UpdateWaitTests()
    {
        if (Environment.GetEnvironmentVariable(OneCoreTests.Marker) is not null)
            Assert.Equal(1, Environment.ProcessorCount);
    }

    [Fact]
    public async Task Many_trainers_can_share_one_thread_pool()
    {
        await using var mesh = Mesh.Published(12, Values, Options);
        int[] averaged = await Task.WhenAll(mesh.Workers.Select((worker, i) => Task.Run(() => Train(worker, i, steps: 20))));
        EveryStepIsWell(mesh, averaged, 20);
        await Eventually.NothingIsLeased(mesh.Workers);
    }

    [Fact]
    public async Task Many_trainers_can_run_on_dedicated_threads()
    {
        await using var mesh = Mesh.Published(6, Values, Options);
        int[] averaged = await Task.WhenAll(mesh.Workers.Select((worker, i) => Mesh.OnAThread(() => Train(worker, i, steps: 30))));
        EveryStepIsWell(mesh, averaged, 30);
    }

    [Fact]
    public async Task A_trainer_runs_under_a_single_threaded_synchronization_context()
    {
        await using var mesh = Mesh.Published(2, Values, Options);
        DpwaConnection worker = mesh.Workers[0];
        float[] values = Values(0);
        int averaged = await OneThread.Run(async () =>
        {
            int count = 0;
            for (int step = 0; step < 10; step++)
            {
                worker.UpdateSend(values, 1);
                await Task.Yield();
                UpdateResult result = worker.UpdateWait(values, 1);
                count += IsWell(result) ? 1 : 0;
            }

            worker.Dispose();
            return count;
        });
        Assert.Equal(10, averaged);
    }

    private static bool IsWell(in UpdateResult result) => result.Outcome is UpdateOutcome.Averaged;

    /// <summary>
    /// Checks that every step succeeded. All workers are healthy and have published, so a failure would mean a delay or
    /// a deadlock.
    /// </summary>
    private static void EveryStepIsWell(Mesh mesh, int[] averaged, int steps)
    {
        Assert.All(averaged, count => Assert.Equal(steps, count));
        Assert.All(mesh.Workers.SelectMany(n => n.Peers), peer => Assert.True(peer.Failures == 0, peer.LastError));
        Assert.All(mesh.Workers, n => Assert.InRange(n.Peers.Sum(p => p.Exchanges), 1, steps));
    }

    private static int Train(DpwaConnection worker, int seed, int steps)
    {
        float[] values = Values(seed);
        int averaged = 0;
        for (int step = 0; step < steps; step++)
        {
            worker.UpdateSend(values, 1);
            averaged += IsWell(worker.UpdateWait(values, 1)) ? 1 : 0;
        }

        return averaged;
    }

    private static float[] Values(int value) => [.. Enumerable.Repeat((float)value, Length)];

    /// <summary>A context that runs everything on one thread, like that of a user interface.</summary>
    private sealed class OneThread : SynchronizationContext
    {
        private readonly BlockingCollection<(SendOrPostCallback Callback, object? State)> _queue = [];

        public static Task<T> Run<T>(Func<Task<T>> action)
        {
            var done = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
            var thread = new Thread(() =>
            {
                var context = new OneThread();
                SetSynchronizationContext(context);
                Task<T> task = action();
                _ = task.ContinueWith(_ => context._queue.CompleteAdding(), TaskScheduler.Default);
                foreach ((SendOrPostCallback callback, object? state) in context._queue.GetConsumingEnumerable())
                    callback(state);
                done.SetFromTask(task);
            })
            { IsBackground = true };
            thread.Start();
            return done.Task;
        }

        public override void Post(SendOrPostCallback d, object? state) => _queue.Add((d, state));
    }
}
