using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.FinalMerge;

/// <summary>Removes the savers from the membership table that this worker must not rely on.</summary>
/// <remarks>
/// A group of workers that was disconnected may announce a final model with less progress than this worker's model.
/// A saver may also announce an outlier, or never finish its save. The <see cref="EndRules"/> get a membership table without
/// such peers, and so elect another saver.
/// </remarks>
internal sealed class SaverFilter(
    WorkerContext context, MergeMembers members, ReplicaLedgers ledgers, OwnContribution own, FinalDownload download)
{
    /// <summary>Whether a final model was announced while this worker still trained.</summary>
    private readonly bool _isLate = members.View.All.Any(peer => peer.Announced is not null);

    private ulong[] _timedOut = [];

    /// <summary>Ignores a peer from now on, because this worker has waited too long for its save.</summary>
    public void GiveUpOn(WorkerEntry saver) => _timedOut = [.. _timedOut, saver.Id];

    /// <summary>Returns the membership table without the rejected savers and their saves.</summary>
    /// <param name="view">The whole membership table.</param>
    /// <param name="accepted">The final model that this worker has accepted or made, or null.</param>
    public MergeView Apply(MergeView view, FinalModel? accepted) => view with
    {
        Awaited = Array.FindAll(view.Awaited, peer => Keeps(peer, accepted)),
        Gone = Array.FindAll(view.Gone, peer => Keeps(peer, accepted)),
        Saved = view.Saved is { } saved && IsAcceptable(saved.Model, accepted) ? saved : null,
    };

    private bool Keeps(WorkerEntry peer, FinalModel? accepted)
    {
        if (_timedOut.Contains(peer.Id))
            return false;
        return peer.Announced is null || IsAcceptable(peer.Announced.Id, accepted);
    }

    private bool IsAcceptable(FinalId id, FinalModel? accepted)
    {
        if (id == download.Rejected)
            return false;
        if (accepted is null)
            return id.IsComplete || !IsOwnModelBetterThan(id);

        bool isWorseThanAccepted = id.Nonce != accepted.Id.Nonce && accepted.Id.Progress.IsAheadOf(id.Progress);
        return !isWorseThanAccepted;
    }

    /// <summary>Returns true if this worker would lose progress by taking an incomplete final model; otherwise, false.</summary>
    private bool IsOwnModelBetterThan(FinalId incomplete)
    {
        Ledger ledger = ledgers.SharedLedger(copy: new Ledger());
        if (ledger.IsFull)
            return true;

        // If the saver has seen this worker's last model, it has taken that into account.
        if (own.WasJudged && !_isLate)
            return false;

        // Unless the run was stopped, a worker that has trained on after the announcement has done so on purpose.
        if (_isLate && members.View.Stop is null)
            return ProgressKey.AsFinal(ledger).IsAheadOf(incomplete.Progress);
        var at = new Situation(context.Options, ledgers.Method, LiveWorkers: members.View.Awaited.Length + 1);
        return Reconciler.IsFarAheadOfFinal(ledger, incomplete.Progress, at);
    }
}
