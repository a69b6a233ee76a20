using Dpwa.Cluster.Membership;

namespace Dpwa.Run.Ending;

/// <summary>Decides which worker saves the final model: the lowest live rank that holds it. If that one dies, the next steps in.</summary>
internal static class SaverElection
{
    /// <summary>Returns the worker that saves this worker's sealed model or a greater one.</summary>
    public static WorkerEntry SaverIn(RecordView record)
    {
        // Skip peers that have returned to their programs without saving, because they would never notice their election.
        WorkerEntry saver = record.Self;
        foreach (WorkerEntry peer in record.Live.Where(peer => peer.Saves || peer.Stage is RunStage.Sealed or RunStage.Agreed))
            saver = peer.Seal >= record.Self.Seal && Beats(peer, saver) ? peer : saver;
        return saver;
    }

    /// <summary>The greater model wins, then a worker that has already begun to save, then the lower rank.</summary>
    private static bool Beats(WorkerEntry one, WorkerEntry other) =>
        (one.Seal, CommitmentOf(one)).CompareTo((other.Seal, CommitmentOf(other))) is var order and not 0 ? order > 0 : one.Precedes(other);

    private static int CommitmentOf(WorkerEntry worker) => !worker.Saves ? 0 : worker.Stage == RunStage.Returned ? 2 : 1;
}
