using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Run.Training;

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

    public bool IsMain => HasTracker ? _standsIn || AreLowerRanksLost(heartbeats.View) : heartbeats.View.IsMain;

    /// <summary>Whether this worker is the main process although a lower rank is only late or busy.</summary>
    public bool IsTemporary => IsMain && !AreLowerRanksLost(heartbeats.View);

    /// <summary>Follows the record. Call it in each step.</summary>
    public void Update(RecordView record)
    {
        _hasHeardAllAt ??= context.Now + 3 * context.Options.Timeout;
        bool stoodIn = _standsIn;
        if (HasTracker)
            WaitForLowerRanks(record);
        else
            _standsIn = record is { IsMain: true, IsFirstTrainer: false };
        if (_standsIn && !stoodIn)
            context.Log.Visible.Sometimes("main")?.StandsInAsMain();
    }

    /// <summary>Each step of a lower rank starts the wait again, however slow it is. This worker's own pauses do not.</summary>
    private void WaitForLowerRanks(RecordView record)
    {
        long steps = 0;
        foreach (WorkerEntry peer in record.Live)
        {
            if (peer.Precedes(record.Self))
                steps += peer.Steps;
        }

        bool haveStepped = steps > _stepsOfLowerRanks;
        _stepsOfLowerRanks = steps;
        if (haveStepped || AreLowerRanksLost(record))
        {
            _candidateSince = null;
            _standsIn = false;
            return;
        }

        if (_standsIn || !record.IsMain)
            return;
        _candidateSince ??= context.Now;
        TimeSpan waited = context.Now - _candidateSince.Value;
        if (waited >= context.Options.OutageTimeout)
            _standsIn = true;
        else if (waited > context.Options.Timeout)
            context.Log.Visible.Once("awaits main")?.LeavesRoleToLowerRank(context.Options.OutageTimeout.TotalSeconds);
    }

    /// <summary>Rank 0 opens the tracker when it starts, so it is not lost unless it has been in the run.</summary>
    private bool AreLowerRanksLost(RecordView record)
    {
        foreach (WorkerEntry peer in record.Live)
        {
            if (peer.Precedes(record.Self))
                return false;
        }

        // A worker that has just joined live peers knows them only from the run's description, which does not say who is alive.
        bool hasHeardAll = record.Gone is [] || context.Now >= _hasHeardAllAt || !context.Peers.HasMetAny;
        foreach (WorkerEntry peer in record.Gone)
        {
            if (!hasHeardAll && peer.Heartbeat == 0 && peer.Precedes(record.Self))
                return false;
        }

        return record.Self.Rank == 0 || Array.Exists(record.Gone, static peer => peer is { Rank: 0, IsHeardOf: true });
    }
}
