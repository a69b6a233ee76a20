using Dpwa.Checkpoints;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.Hosting;

/// <summary>
/// Keeps a shared checkpoint from going back in time. A worker that comes out of a long evaluation has the oldest model, and saves last.
/// </summary>
internal sealed class CheckpointOrder(Heartbeats heartbeats, ReplicaHistory history)
{
    private const string Key = "dpwa.work";

    /// <summary>An older file may be from a later point of the run, which the user has abandoned.</summary>
    private readonly DateTime _began = TimeProvider.System.GetUtcNow().UtcDateTime;

    /// <summary>The metadata with the run, and the steps of all workers in the live model.</summary>
    public KeyValuePair<string, string> Entry => new(Key, $"{Run} {ContainedSteps}");

    private string Run => $"{heartbeats.Id.Value:x8}";

    private long ContainedSteps => history.LiveLedger(new Ledger()).ContainedSteps;

    /// <summary>Returns true if a peer has saved more steps of this run at a path. The final model is never behind.</summary>
    public bool IsBehind(string path)
    {
        if (heartbeats.View.Self.HoldsModel)
            return false;
        if (!File.Exists(path) || File.GetLastWriteTimeUtc(path) < _began)
            return false;
        try
        {
            using var file = new CheckpointFile(path, verifiesData: false);
            if (file.Texts.GetValueOrDefault(Key)?.Split(' ') is not [var run, var steps] || run != Run)
                return false;
            return long.TryParse(steps, out long saved) && ModelProgress.OfSteps(saved).IsAheadOf(ModelProgress.OfSteps(ContainedSteps));
        }
        catch (DpwaCheckpointException)
        {
            return false;
        }
    }
}
