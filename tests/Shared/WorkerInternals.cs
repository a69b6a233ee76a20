using System.Runtime.CompilerServices;
using Dpwa.Hosting;
using Dpwa.Join;
using Dpwa.Training;

namespace Dpwa;

/// <summary>The private parts of a worker, which its callers cannot reach, but which tests inspect and drive.</summary>
internal static class WorkerInternals
{
    extension(DpwaConnection connection)
    {
        public WorkerStatus Status => connection.Worker.View.Status;
    }

    extension(Worker worker)
    {
        public WorkerParts Parts => PartsOf(worker);

        public TrainingLoop Loop => worker.Parts.Loop;

        public RunEntry Entry => worker.Parts.Entry;

        public EndedRun? Ended => worker.Parts.Sessions.Current.Ended;

        public bool NeedsModel => NeedsModelOf(worker);
    }

    /// <summary>Asks whether the loop goes on, without ending a step or drawing a batch.</summary>
    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    public static extern bool? Continues(this Worker worker, TimeSpan limit);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    public static extern ValueTask<UpdateResult?> EndStepAsync(this Worker worker, double loss, WaitUntil wait, TimeSpan limit);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_parts")]
    private static extern ref WorkerParts PartsOf(Worker worker);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_NeedsModel")]
    private static extern bool NeedsModelOf(Worker worker);
}
