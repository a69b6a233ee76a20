using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Storage;

namespace Dpwa.Training;

/// <summary>Tells a worker that trains whether its run has ended, and warns before it trains on alone.</summary>
/// <remarks>
/// A worker that finds no peers cannot see whether they have failed, or have finished the run while it was away. Only
/// a relay or the <see cref="EndMarkers"/> can tell. The training thread calls <see cref="Check"/> in each step.
/// </remarks>
/// <param name="context">This worker.</param>
/// <param name="heartbeats">The membership table.</param>
/// <param name="data">Compares the hashes in the membership table.</param>
/// <param name="role">Follows the membership table too.</param>
/// <param name="store">The store for the markers of runs that have ended, or null.</param>
/// <param name="mayHaveEnded">false for a later run of this process, which cannot have ended before the process started.</param>
internal sealed class EndWatch(
    WorkerContext context, Heartbeats heartbeats, DataCheck data, MainRole role, StateStore? store, bool mayHaveEnded)
{
    private readonly OutageWatch _outages = new(context, heartbeats);
    private readonly EndMarkers _markers = new(store);
    private MembershipSnapshot? _checked;
    private bool _hasBegun = !mayHaveEnded;
    private bool _isAlone;

    /// <summary>The time at which to warn if no peer has appeared since the start; null if no warning is pending.</summary>
    private TimeSpan? _warnsAt;

    /// <summary>The worker that has saved the model of a run that ended while this one was away; null if there is none.</summary>
    public string? EndedBy { get => field ?? EndedByAtRelay; private set; }

    /// <summary>Whether the run was stopped, or has its final model. A worker that leaves or finishes early does not end it.</summary>
    public bool IsEnding
    {
        get
        {
            MembershipSnapshot members = heartbeats.View;
            if (members.Self is not { Accepted: 0, Stage: not RunStage.Left })
                return false;
            return members.Stop is not null || HasCompleteModel(members) || EndedBy is not null;
        }
    }

    /// <inheritdoc cref="EndMarkers.IsSuspended"/>
    public bool IsMarkedSuspended => _markers.IsSuspended;

    /// <summary>Whether a peer's stop request or its marker says that this run is only suspended.</summary>
    public bool KnowsOfSuspension =>
        heartbeats.View.Stop is { Suspends: true } || _markers.SaverOfSuspended(heartbeats.Id.Value) is not null;

    private string? EndedByAtRelay
    {
        get
        {
            if (heartbeats.Liveness.EndedByAtRelay is not { } saver)
                return null;

            // A relay learns only that a program has ended, which says nothing about a later run of this process.
            if (heartbeats.Id.Number != 1 || heartbeats.View.AnyIs(MemberStatus.Alive))
                return null;
            return saver;
        }
    }

    /// <summary>
    /// Checks once whether a restarted worker's run has already ended. Call it after the worker has tried to reach its
    /// peers.
    /// </summary>
    public void Begin()
    {
        if (_hasBegun)
            return;
        _hasBegun = true;
        _markers.DeleteSuspension();
        RunId id = heartbeats.Id;
        string? saver = _markers.Take(context.Name, id.Precedence == RunPrecedence.Returning ? null : id.Value, id.Number);
        bool hasPeers = context.Peers.Count > 0 || context.Options.Discovery is not null;
        bool isResuming = id.Precedence is RunPrecedence.Returning or RunPrecedence.Restored;
        if (!hasPeers || !isResuming || context.Peers.HasMetAny)
            return;
        if (saver is null && EndedBy is null)
        {
            // When all workers resume together, the first one is always alone for a moment. That is no reason for a warning.
            context.Log.NoPeerYet();
            _isAlone = true;

            // A relay would know if the run had ended.
            _warnsAt = context.Peers.Relay is null ? context.Now + PeerRecord.TimeToStart : null;
        }

        FoundNobody(saver);
    }

    /// <summary>Reports what has changed in the membership table since the last step.</summary>
    public void Check()
    {
        data.Publish();
        MembershipSnapshot members = heartbeats.View;
        role.Update(members);
        if (ReferenceEquals(members, _checked))
            return;
        if (members.Stop is { } stop && _checked?.Stop is null && stop.Worker != context.Name)
            context.Log.RunWasStopped(stop.Worker, stop.Reason);
        _outages.Check(members);
        _checked = members;
        data.Compare(members);
        CheckWhetherAlone(members);
    }

    /// <inheritdoc cref="EndMarkers.Write"/>
    public void MarkEnded(IEnumerable<string> absent, string saver) => _markers.Write(absent, heartbeats.Id, saver);

    /// <summary>Leaves the marker of a suspended run.</summary>
    public void MarkSuspended(string saver) => _markers.WriteSuspension(heartbeats.Id, saver);

    /// <summary>Removes the marker of a suspended run, because this process trains again.</summary>
    public void UnmarkSuspended() => _markers.DeleteSuspension();

    private void CheckWhetherAlone(MembershipSnapshot members)
    {
        if (_isAlone && members.AnyIs(MemberStatus.Alive))
        {
            _isAlone = false;
            _warnsAt = null;
            context.Log.Sometimes("not alone")?.NoLongerAlone();
        }

        if (members.Live.Length > 0 || IsEnding)
            return;

        // Ignore peers that shut down cleanly: they have been logged, and would have announced any final model.
        bool hasLostPeers = Array.Exists(members.Gone, static peer => peer.HasFailed);
        RunId id = heartbeats.Id;
        if (hasLostPeers || _isAlone)
            FoundNobody(_markers.Take(context.Name, id.Value, id.Number) ?? _markers.SaverOfSuspended(id.Value));
    }

    private static bool HasCompleteModel(MembershipSnapshot members) =>
        members.Saved is { Model.IsComplete: true }
        || Array.Exists(members.Live, static peer => peer.Announced is { Id.IsComplete: true });

    /// <summary>Tells the user why this worker is alone: its run has ended if a saver is known, or else it trains on.</summary>
    private void FoundNobody(string? saver)
    {
        saver ??= EndedBy;
        if (saver is not null)
        {
            context.Log.RunHasEnded(saver);
        }
        else if ((!_isAlone && !HaveAllExited()) || context.Now >= _warnsAt)
        {
            _warnsAt = null;
            context.Log.Sometimes("alone")?.TrainsOnAlone();
        }

        EndedBy = saver;
        _isAlone = true;
    }

    /// <summary>Returns true if each failed peer was seen to exit, which has been reported; otherwise, false.</summary>
    private bool HaveAllExited() => heartbeats.View.Gone.Where(peer => peer.HasFailed).All(peer => peer.Status == MemberStatus.Exited);
}
