using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The reasons for which a worker may not train in a run. They are checked after a join, and before each step.</summary>
internal sealed class JoinRefusals(
    WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, SessionSequence sessions, Handover handover,
    RejectionWatch rejections, KeyCheck keys)
{
    private bool _hasCheckedContinuation;

    /// <inheritdoc cref="BootstrapResult.Missed"/>
    private SeenModel[] _missed = [];

    public required WorkerStart Start { get; init; }

    /// <summary>The addresses of the token; null without one.</summary>
    public required RendezvousSessions? Relays { get; init; }

    /// <summary>Asks a peer that has another model for the first tensor that differs, and adds that to the reason.</summary>
    public required Func<PeerRecord, Failure, Failure> Explain { get; init; }

    private EndWatch Watch => sessions.Current.Watch;

    private bool HasPeerWithSteps => heartbeats.View.Alive.Any(peer => peer.HasStepped);

    /// <summary>Throws if this worker must not take another step.</summary>
    /// <param name="joined">The result of a join that has just ended.</param>
    /// <exception cref="DpwaConfigurationException">The run refuses this worker.</exception>
    /// <exception cref="DpwaJoinException">The worker has lost its rank, or an operator has stopped it.</exception>
    public void ThrowIfRefused(in BootstrapResult joined = default)
    {
        if ((joined.Refusal ?? keys.Refusal) is { } refusal)
            throw Refused(refusal);
        if (rejections.Find() is var (peer, reason))
            throw Refused((reason.Kind == FailureKind.OtherModel ? Explain(peer, reason) : reason).Sentence);
        if (context.Options.HeldRank is { Lost.IsCompleted: true })
        {
            throw new DpwaJoinException(
                $"Another machine has taken over {context.Name} while this one was unreachable. Join the run again.");
        }

        if (context.Options.HeldRank is { Stopped: { IsCompleted: true } stopped })
            throw DpwaJoinException.StoppedBy(stopped.Result);
        if (handover.LatestTraining != 0)
            ThrowIfFinishedBefore(handover.LatestTraining);
        if (!_hasCheckedContinuation)
            CheckContinuation(joined);
        _missed = joined.Missed ?? _missed;
        if (_missed is not [])
            ThrowIfMissedModelIsLost();
    }

    /// <summary>After a failed copy, this worker may train only as long as a peer can still give it the run's model.</summary>
    private void ThrowIfMissedModelIsLost()
    {
        bool hasCaughtUp = ledgers.ReplacedAt > 0 || ledgers.KnownSteps >= _missed.Max(model => model.Steps);
        if (hasCaughtUp)
        {
            _missed = [];
            return;
        }

        // Any other peer may be a joiner that has missed the model too.
        bool hasSource = heartbeats.View.Live.IntersectBy(_missed.Select(model => model.Source), peer => peer.Id).Any()
            || Relays?.Saved is { Run: > 0 };
        if (!hasSource && !Watch.IsEnding && handover.Experiment.RefusalByLostProgress() is { } reason)
            throw Refused(reason);
    }

    /// <summary>Refuses to repeat a training that the run has left behind. With a checkpoint, the program only passes through it.</summary>
    private void ThrowIfFinishedBefore(byte latest)
    {
        RunId own = heartbeats.Id;
        if (own.Precedes(new RunId { Number = latest }) && !handover.Experiment.HasCheckpoint)
        {
            throw Refused($"the run has reached training {latest} of its program, but this process is at training {own.Number}, which has "
                + "ended and would be repeated. To continue, let the program resume from its checkpoints. To train anew, start another "
                + "run; with a token, add --run NAME. If a relay keeps this one, 'dpwa pull' gets its weights");
        }

        handover.LatestTraining = 0;
    }

    /// <summary>Before the first step, throws if this job would begin a run again, or may not continue a suspended one.</summary>
    private void CheckContinuation(in BootstrapResult joined)
    {
        bool hasModelOfPeer = joined.HasModel && joined.Peer != Relay.Name;
        string otherwise = joined.HasModel ? "continue from the relay's model" : "train from the beginning";
        if (!hasModelOfPeer && FindsRunSuspended() && handover.Experiment.RefusalBySuspendedRun(origin: 0, otherwise) is { } refusal)
            throw Refused(refusal);
        if (!joined.HasModel && WouldBeginAgain() && handover.Experiment.RefusalByLostProgress() is { } reason)
            throw Refused(reason);

        _hasCheckedContinuation = true;
        Relays?.ContinueRun();
    }

    /// <summary>Returns true if this process belongs to a run that is suspended, and no peer continues it; otherwise, false.</summary>
    private bool FindsRunSuspended()
    {
        // Without a token, a program that the user starts again is a new run.
        if (!Start.IsReturning || heartbeats.Id.Number > 1 || HasPeerWithSteps)
            return false;

        // If a later training of the program is suspended, the job has not come to its checkpoint yet.
        return Watch.IsMarkedSuspended || Relays is { FoundRunSuspended: true, Saved: not { Run: > 1 } };
    }

    /// <summary>Returns true if the run had made progress before this command was restarted, and neither it nor a peer has that.</summary>
    private bool WouldBeginAgain()
    {
        if (Start.Memory?.HadAdvanced(heartbeats.Id.Number) is not true || ledgers.ContainedSteps > 0 || HasPeerWithSteps)
            return false;

        // A worker whose run has ended without it takes no step anyway.
        Watch.Begin();
        return !Watch.IsEnding;
    }

    private DpwaConfigurationException Refused(string why)
    {
        Start.Launcher?.Mark(context.Name, WorkerMark.CannotJoin);
        var error = new ConfigurationError(File: null, Line: 0, Column: 0, $"This worker cannot join the run: {why}.");
        return new DpwaConfigurationException([error]);
    }
}
