using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>Judges state transfers and rejections: work is discarded only for more work, and nothing is decided in silence.</summary>
internal sealed class DecisionChecker(Evidence evidence)
{
    /// <summary>How often in a row each process has rejected a peer's whole model, although its norm was not huge.</summary>
    private readonly Dictionary<(ulong Incarnation, ulong Peer), int> _inARow = [];
    private int _takeovers;

    public void Committing(VirtualWorker node, in ExchangePlan plan, in ModelInfo theirs, Snapshot own)
    {
        // At the start, the initial weights of the first worker win, although its peers may have taken a few more steps.
        bool isStart = evidence.Plan.Options.Bootstrap == BootstrapSource.First
            && own.Version.InitialWeights.DifferFrom(theirs.Version.InitialWeights) && Math.Abs(own.Version.Clock - theirs.Clock) < 15;
        if (plan.Action == ExchangeAction.KeepOwn && !isStart)
            Assert.True(own.Ledger.ContainedSteps >= theirs.ContainedSteps, "a worker wants to replace a model that has more work");
        if (plan.Action != ExchangeAction.Adopt)
            return;

        // The model may have changed since the plan was made, but must not have gained a clear lead.
        ReportTransfer(isStart ? 0 : own.Ledger.ContainedSteps, theirs.ContainedSteps);
        long now = node.Worker.Model!.Parts.Replica.Newest!.Ledger.ContainedSteps;
        Assert.True(
            isStart || now <= 1.125 * theirs.ContainedSteps,
            $"a state transfer has lowered the work of a model from {now} to {theirs.ContainedSteps}");
        evidence.Count(Occurrence.TakeoverOfSlowerClock, theirs.Clock < own.Version.Clock);
    }

    public void ReportTransfer(float work, float peerWork)
    {
        Assert.True(peerWork >= work, $"a state transfer has lowered the work of a model from {work} to {peerWork}");
        evidence.Count(Occurrence.Takeover);
        _takeovers++;
    }

    /// <summary>Notes a download of an anchor. <see cref="OneWayChecker"/> judges its values.</summary>
    public void Downloaded()
    {
        evidence.Count(Occurrence.DownloadedAnchor);
        _takeovers++;
    }

    /// <summary>Notes a copy before the first step.</summary>
    public void Copied() => _takeovers++;

    /// <summary>A late joiner has a model that a peer has published, or still its own.</summary>
    public void Joined(int worker, double[] own, in BootstrapResult result)
    {
        double[] now = evidence.Model(worker);
        ulong self = evidence.Cluster[worker].Worker.Endpoint.Incarnation;
        IEnumerable<double[]> sources =
            result.HasModel ? evidence.Published.Where(pair => pair.Key.Incarnation != self).Select(pair => pair.Value) : [own];

        // An anchor changes while it is copied.
        bool isAnchor = result.HasModel && evidence.Plan.HasOneWayMethod && evidence.Shared.IsSupersetOf(now.Index());
        Assert.True(isAnchor || sources.Any(source => source.SequenceEqual(now)), "a late joiner has a torn model");
        evidence.Count(Occurrence.LateJoin, result.HasModel);
    }

    public void Decided(VirtualWorker worker, in ModelInfo theirs, Snapshot own, CommitOutcome outcome)
    {
        Assert.True(evidence.Plan.HasFaults || outcome == CommitOutcome.Applied, $"without faults, a commit is {outcome}");
        evidence.Count(Occurrence.StalePlan, outcome == CommitOutcome.Superseded);
        evidence.Count(Occurrence.OwnOutlier, outcome == CommitOutcome.AppliedToOutlier);
        evidence.Count(Occurrence.NewNormal, outcome == CommitOutcome.Tolerated);
        bool counts = outcome == CommitOutcome.Rejected
            && ModelValues.Norm(evidence.Of(theirs)) < 2.9 * ModelValues.Norm(evidence.Of(worker, own));
        (ulong, ulong) pair = (worker.Worker.Endpoint.Incarnation, theirs.Sender);
        _inARow[pair] = counts ? _inARow.GetValueOrDefault(pair) + 1 : 0;
        Assert.True(_inARow[pair] <= OutlierFilter.MaxRejections, "a rejection has not ended");
        if (outcome != CommitOutcome.Rejected)
            return;
        evidence.Rejections.Add((worker.Worker.Endpoint.Incarnation, worker.Worker.Endpoint.NameOf(theirs.Sender)));
        evidence.Count(Occurrence.Rejection);
    }

    /// <summary>
    /// Each state transfer has its line. Repeated rejections are logged more and more rarely, but each peer's first one is.
    /// </summary>
    public void Finish()
    {
        int logged = evidence.Plan.Logs.Lines.Count(IsTakeover);
        Assert.True(logged == _takeovers, $"the log does not have {_takeovers} takeovers");
        string[] lines = [.. evidence.Plan.Logs.Of(nameof(LogMessages.PeerRejected)).Select(line => line["Why"])];
        foreach ((string peer, int processes) in evidence.Rejections.CountBy(key => key.Peer))
            Assert.True(lines.Count(line => line.Contains(peer, StringComparison.Ordinal)) >= processes, $"{peer} was rejected in silence");
    }

    /// <summary>A state transfer is logged as one of these events, depending on what it discards.</summary>
    private static bool IsTakeover(LogEntry entry) =>
        entry.Event is nameof(LogMessages.ModelCopied) or nameof(LogMessages.StepsDiscarded) or nameof(LogMessages.InitialWeightsDiscarded)
            or nameof(LogMessages.Rejoined) or nameof(LogMessages.StartsFromPeer) or nameof(LogMessages.WeightsWereStale);
}
