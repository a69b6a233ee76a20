using System.Runtime.CompilerServices;
using Dpwa.Hosting;
using Dpwa.Join;
using Dpwa.Training;

namespace Dpwa.Tests.Support;

/// <summary>The private parts of a worker, which its callers cannot reach, but which tests inspect and drive.</summary>
internal static class WorkerInternals
{
    extension(DpwaConnection connection)
    {
        public WorkerStatus Status => connection.Worker.View.Status;

        /// <summary>Ends a step like <see cref="DpwaConnection.UpdateWait(double)"/>, without blocking the thread.</summary>
        public async ValueTask<UpdateResult> UpdateWaitAsync(double loss)
        {
            Worker worker = connection.Worker;
            return (await EndStepAsync(worker, loss, worker.Parts.Waiter.WaitAsync, Timeout.InfiniteTimeSpan).ConfigureAwait(false))!.Value;
        }
    }

    extension(Worker worker)
    {
        public WorkerParts Parts => PartsOf(worker);

        public TrainingLoop Loop => worker.Parts.Loop;

        public Handover Handover => worker.Parts.Handover;

        public PostMergeDuties? Ended => worker.Parts.Sessions.Current.Ended;

        public bool NeedsModel => NeedsModelOf(worker);

        /// <summary>Does the middle of <see cref="Worker.Step"/>: it asks whether the loop goes on, without ending a step.</summary>
        public bool? Continues(TimeSpan limit) => TryEnter(worker, limit) ? worker.Loop.Continues(worker.Parts.Watch) : null;
    }

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern bool TryEnter(Worker worker, TimeSpan limit);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern ValueTask<UpdateResult?> EndStepAsync(Worker worker, double loss, WaitUntil wait, TimeSpan limit);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_parts")]
    private static extern ref WorkerParts PartsOf(Worker worker);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_NeedsModel")]
    private static extern bool NeedsModelOf(Worker worker);
}
