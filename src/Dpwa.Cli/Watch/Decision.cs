using Dpwa.Cli.Output;
using Dpwa.Policies;

namespace Dpwa.Cli.Watch;

/// <summary>The decisions that affect the model, in the order in which they are shown.</summary>
internal enum DecisionKind
{
    Rejection,
    StateTransfer,
    Isolation,
    NonIid,
    Waiting,
    OneWayMethod,
    MissedMessages,
}

/// <summary>A decision that a worker has made by itself.</summary>
/// <remarks>
/// <see cref="Of"/> derives the decisions from a worker's status. They are compared by value, which is how
/// <see cref="DecisionEvents"/> recognizes the same decision in the next update.
/// </remarks>
/// <param name="Peer">The peer whose model is rejected or was copied; null for the other kinds.</param>
internal sealed record Decision(DecisionKind Kind, string? Peer = null)
{
    // A faulty worker could report any number of names.
    private const int MaxRejected = 100;

    /// <summary>A worker that misses more than this share of its peers' messages is reported.</summary>
    private const double MaxMissedShare = 0.5;

    /// <summary>Workers that start within this time of each other count as having started together.</summary>
    private static readonly TimeSpan StartupSkew = TimeSpan.FromSeconds(5);

    /// <summary>The worker's own step after a state transfer, which tells one transfer from the next.</summary>
    public long Step { get; init; }

    public long DiscardedSteps { get; init; }

    /// <summary>The name of the one-way method; null for the other kinds.</summary>
    public string? Method { get; init; }

    /// <summary>The number of steps in which a one-way method visits each block once; 0 if the worker is not training.</summary>
    public long StepsPerVisit { get; init; }

    /// <summary>The bytes per second that a one-way method publishes.</summary>
    public double SendRate { get; init; }

    /// <summary>The heading under which the decision is shown.</summary>
    public string Topic => Kind switch
    {
        DecisionKind.Rejection => "outlier",
        DecisionKind.StateTransfer => "state transfer",
        DecisionKind.Isolation => "loading",
        DecisionKind.OneWayMethod => "method",
        DecisionKind.MissedMessages => "slow link",
        _ => "non-IID",
    };

    /// <summary>The sentence that says what to do if the decision costs trained work; otherwise, null.</summary>
    public string? Advice => Kind switch
    {
        DecisionKind.Rejection => "Check its data and its learning rate.",
        DecisionKind.StateTransfer when DiscardedSteps >= DecisionLog.NotableSteps => "If that happens often, check its connection.",
        DecisionKind.MissedMessages =>
            "Such a worker adds little to the model. Set 'max_upload' in dpwa.yaml to slow down the other workers' updates.",
        _ => null,
    };

    private string? MethodInWords => Method == GossipMethods.Sparse ? "sparse gossip" : Method;

    /// <summary>Returns the decision without the figures that follow the speed of steps and links.</summary>
    public Decision WithoutFigures() => this with { StepsPerVisit = 0, SendRate = 0 };

    /// <summary>Returns the present decisions of a running worker.</summary>
    public static IEnumerable<Decision> Of(WorkerView worker, ClusterView view)
    {
        WorkerDecisions made = worker.Status!.Decisions;
        foreach (string peer in made.RejectedPeers.Distinct(StringComparer.Ordinal).Take(MaxRejected))
            yield return new Decision(DecisionKind.Rejection, peer);

        // In most healthy runs, a worker starts a moment after the first one and copies its model. That is not worth reporting.
        if (made.StateTransferSource is { } source && (made.DiscardedSteps >= DecisionLog.NotableSteps || HasJoinedLate(worker, view)))
        {
            yield return new Decision(DecisionKind.StateTransfer, source)
            {
                Step = made.StateTransferStep,
                DiscardedSteps = (long)made.DiscardedSteps,
            };
        }

        if (made.IsIsolated) yield return new Decision(DecisionKind.Isolation);
        if (made.IsNonIid) yield return new Decision(DecisionKind.NonIid);
        if (made.WaitsForExchanges) yield return new Decision(DecisionKind.Waiting);
        if (made.StepsPerVisit > 0 && view.Running.Count() > 1)
        {
            var method = new Decision(DecisionKind.OneWayMethod) { Method = made.Method };
            yield return worker.Status.Phase is WorkerPhase.Training
                ? method with { StepsPerVisit = (long)Math.Max(1, Math.Round(made.StepsPerVisit)), SendRate = made.SendRate }
                : method;
        }

        if (made.MissedShare > MaxMissedShare) yield return new Decision(DecisionKind.MissedMessages);
    }

    /// <summary>Returns a sentence without its period, such as <c>w1 and w2 reject the model of w3 as an outlier</c>.</summary>
    public string Describe(string workers, bool isOne)
    {
        string s = isOne ? "s" : "";
        return Kind switch
        {
            DecisionKind.Rejection => $"{workers} reject{s} the model of {Peer} as an outlier",
            DecisionKind.StateTransfer => $"{workers} copied the model of {Peer}{DescribeDiscarded()}",
            DecisionKind.Isolation => $"{workers} loaded new weights and average{s} only with peers that did the same",
            DecisionKind.NonIid => $"{workers} detect{s} non-IID data",
            DecisionKind.Waiting => $"{workers} wait{s} for fast exchanges to finish",
            DecisionKind.OneWayMethod => $"{workers} use{s} {MethodInWords}{Figures(isOne)}",
            _ => $"{workers} miss{(isOne ? "es" : "")} most of the peers' messages",
        };
    }

    /// <summary>Returns the sentence for the end of the decision. A state transfer has none.</summary>
    public string DescribeEnd(string workers, bool isOne)
    {
        string s = isOne ? "s" : "";
        return Kind switch
        {
            DecisionKind.Rejection => $"{workers} average{s} with {Peer} again",
            DecisionKind.Isolation => $"{workers} average{s} with all peers again",
            DecisionKind.NonIid => $"{workers} no longer detect{s} non-IID data",
            DecisionKind.Waiting => $"{workers} no longer wait{s} for exchanges",
            DecisionKind.OneWayMethod => $"{workers} no longer use{s} {MethodInWords}",
            _ => $"{workers} receive{s} most messages again",
        };
    }

    private string DescribeDiscarded() => DiscardedSteps switch
    {
        <= 0 => "",
        1 => ", discarding 1 update",
        _ => $", discarding {Numbers.Count(DiscardedSteps)} updates",
    };

    private string Figures(bool isOne)
    {
        if (StepsPerVisit == 0) return "";
        string subject = isOne ? "it" : "each";
        string interval = StepsPerVisit == 1 ? "per update" : $"in {Numbers.Count(StepsPerVisit)} updates";
        return $": {subject} visits every block of the model at least once {interval}, and publishes up to {Numbers.Bytes(SendRate)}/s";
    }

    private static bool HasJoinedLate(WorkerView worker, ClusterView view) =>
        view.Running.Any(other => other.Uptime > worker.Uptime + StartupSkew);
}
