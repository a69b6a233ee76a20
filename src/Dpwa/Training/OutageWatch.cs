using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using static System.FormattableString;

namespace Dpwa.Training;

/// <summary>Tells which peer is cut off or gone, and what that has cost when it is back. Only the training thread calls it.</summary>
internal sealed class OutageWatch(WorkerContext context, Heartbeats heartbeats)
{
    /// <summary>The last entries of the suspect peers; null for one that has not been reported.</summary>
    private readonly Dictionary<ulong, WorkerEntry?> _away = [];

    /// <summary>Reports what has changed since the last membership table.</summary>
    public void Check(MembershipSnapshot members)
    {
        bool hearsAnybody = false;
        foreach (WorkerEntry peer in members.Live)
        {
            hearsAnybody |= peer.Status == MemberStatus.Alive && !heartbeats.Liveness.MayBeInOutage(peer.Id);
            _away.Remove(peer.Id, out WorkerEntry? before);
            if (before?.Incarnation == peer.Incarnation)
                context.Log.Sometimes("returned", peer.Name)?.PeerReturned(peer.Name, CostOf(peer.Steps - before.Steps));
        }

        // A worker that hears nobody is probably the one that is cut off, so it blames no peer. With only two
        // workers, neither can tell which side has failed, and each names the other.
        bool namesPeers = hearsAnybody || members.Peers.Length == 1;
        foreach (WorkerEntry peer in members.Gone)
        {
            bool isGone = peer.Status is MemberStatus.Exited or MemberStatus.Lost;
            if (isGone && peer.HasStepped && peer.Stage == RunStage.Training)
                context.Log.Once("gone", $"{peer.Name} {peer.Incarnation}")?.PeerIsGone(peer.Name);
            if (peer.Status != MemberStatus.Suspect)
                continue;
            if (!namesPeers)
            {
                _away.TryAdd(peer.Id, null);
                continue;
            }

            bool isNew = _away.TryAdd(peer.Id, peer);
            if (isNew)
                context.Log.Sometimes("cut off", peer.Name)?.PeerIsCutOff(peer.Name);
        }
    }

    /// <summary>The side with less work gives that up, so the steps that the peer has taken meanwhile are an upper bound.</summary>
    private string CostOf(long steps)
    {
        if (steps < DecisionLog.NotableSteps)
            return "It has hardly trained meanwhile.";
        string fate = DiscardedSteps.FateIn(hasPlan: heartbeats.Header.Terms.Data != DataKind.None);
        return Invariant($"Up to {steps:N0} updates that were made apart are {fate}.");
    }
}
