using Dpwa.Execution;

namespace Dpwa.Hosting;

/// <summary>Runs the background work that the training thread waits for, and wakes that thread when the work has ended.</summary>
internal sealed class TrainerTasks(WorkerContext context, IWaiter waiter)
{
    /// <inheritdoc cref="IWaiter.Block"/>
    public WaitUntil Block => waiter.Block;

    /// <summary>
    /// Starts work. After an internal error, the result is <paramref name="fallback"/>.
    /// </summary>
    public Task<T> Run<T>(Func<Task<T>> work, T fallback)
    {
        var done = new TaskCompletionSource<T>();
        context.RunInBackground(async () =>
        {
            try
            {
                done.SetResult(await work().ConfigureAwait(false));
            }
            finally
            {
                done.TrySetResult(fallback);
                waiter.Changed();
            }
        });
        return done.Task;
    }

    /// <summary>Starts work without a result.</summary>
    public Task Run(Func<Task> work) => Run(
        async () =>
        {
            await work().ConfigureAwait(false);
            return true;
        },
        fallback: false);
}
