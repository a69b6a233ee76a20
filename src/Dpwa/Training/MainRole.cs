using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;

namespace Dpwa.Training;

/// <summary>Decides whether a worker that trains is the main process, which writes the checkpoints and the logs.</summary>
/// <remarks>
/// Normally, the role moves as soon as the lower ranks take no steps. But each new main process opens another run in an experiment
/// tracker. So with a tracker, a worker that is only late or busy keeps the role for the outage timeout.
/// </remarks>
internal sealed class MainRole(WorkerContext context, Heartbeats heartbeats)
{
    /// <summary>Since when this worker could stand in for a lower rank; null if it cannot.</summary>
    private TimeSpan? _candidateSince;

    /// <summary>By when the heartbeats of all live workers have reached this one; null before its first step.</summary>
    private TimeSpan? _hasHeardAllAt;

    private long _stepsOfLowerRanks;
    private bool _standsIn;

    /// <summary>Whether the main process logs to an experiment tracker.</summary>
    public bool HasTracker { get; set; }

    /// <summary>Whether this worker never takes the role, because it must write nothing.</summary>
    public bool IsDeclined { get; set; }

    public bool IsMain
    {
        get
        {
            if (IsDeclined)
                return false;
            if (!HasTracker)
                return heartbeats.View.IsMain;
            return _standsIn || AreLowerRanksLost(heartbeats.View);
        }
    }

    /// <summary>Whether this worker is the main process although a lower rank is only late or busy.</summary>
    public bool IsTemporary => IsMain && !AreLowerRanksLost(heartbeats.View);

    /// <summary>Follows the membership table. Call it in each step.</summary>
    public void Update(MembershipSnapshot members)
    {
        if (IsDeclined)
            return;
        _hasHeardAllAt ??= context.Now + 3 * context.Options.Timeout;
        bool stoodIn = _standsIn;
        if (HasTracker)
            WaitForLowerRanks(members);
        else
            _standsIn = members is { IsMain: true, IsFirstTrainer: false };
        if (_standsIn && !stoodIn)
            context.Log.Sometimes("main")?.StandsInAsMain();
    }

    /// <summary>Each step of a lower rank starts the wait again, however slow it is. This worker's own pauses do not.</summary>
    private void WaitForLowerRanks(MembershipSnapshot members)
    {
        long steps = 0;
        foreach (WorkerEntry peer in members.Live)
        {
            if (peer.Precedes(members.Self))
                steps += peer.Steps;
        }

        bool haveStepped = steps > _stepsOfLowerRanks;
        _stepsOfLowerRanks = steps;
        if (haveStepped || AreLowerRanksLost(members))
        {
            _candidateSince = null;
            _standsIn = false;
            return;
        }

        if (_standsIn || !members.IsMain)
            return;
        _candidateSince ??= context.Now;
        TimeSpan waited = context.Now - _candidateSince.Value;
        if (waited >= context.Options.OutageTimeout)
            _standsIn = true;
        else if (waited > context.Options.Timeout)
            context.Log.Once("awaits main")?.LeavesRoleToLowerRank(context.Options.OutageTimeout.TotalSeconds);
    }

    /// <summary>Returns true if no lower rank is alive or still expected, so that this worker has the role for good.</summary>
    private bool AreLowerRanksLost(MembershipSnapshot members)
    {
        foreach (WorkerEntry peer in members.Live)
        {
            if (peer.Precedes(members.Self))
                return false;
        }

        if (MayYetHearFromLowerRank(members))
            return false;

        // Rank 0 opens the tracker whenever it starts. If it has not been in the run yet, it is late and not lost.
        return members.Self.Rank == 0 || Array.Exists(members.Gone, static peer => peer is { Rank: 0, IsHeardOf: true });
    }

    /// <summary>
    /// A worker that has just joined knows its peers only from the run's description, which does not say who is alive.
    /// They look gone until their first heartbeats arrive.
    /// </summary>
    private bool MayYetHearFromLowerRank(MembershipSnapshot members)
    {
        if (members.Gone is [] || context.Now >= _hasHeardAllAt || !context.Peers.HasMetAny)
            return false;
        foreach (WorkerEntry peer in members.Gone)
        {
            if (peer.Status == MemberStatus.Absent && peer.Precedes(members.Self))
                return true;
        }

        return false;
    }
}
