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
    Fragments,
    OuterOptimizer,
}

/// <summary>A decision that a worker has made by itself. All commands and the dashboard use these words for it.</summary>
/// <param name="Peer">The peer whose model is rejected or was copied; null for the other kinds.</param>
internal sealed record Decision(DecisionKind Kind, string? Peer = null)
{
    // A faulty worker could report any number of names.
    private const int MaxRejected = 100;

    /// <summary>A model that is averaged more often is as good as whole.</summary>
    private const double MinStepsShown = 1.5;

    private static readonly TimeSpan StartupSkew = TimeSpan.FromSeconds(5);

    /// <summary>The worker's step after a state transfer.</summary>
    public long Step { get; init; }

    public long DiscardedSteps { get; init; }

    /// <summary>With fragments, the number of steps in which the whole model is averaged once, and the reason.</summary>
    public long StepsPerAverage { get; init; }

    public FragmentLimit Limit { get; init; }

    /// <summary>The gain of the outer optimizer.</summary>
    public double Gain { get; init; }

    /// <summary>The heading under which the decision is shown.</summary>
    public string Topic => Kind switch
    {
        DecisionKind.Rejection => "outlier",
        DecisionKind.StateTransfer => "state transfer",
        DecisionKind.Isolation => "loading",
        DecisionKind.Fragments or DecisionKind.OuterOptimizer => "fragments",
        _ => "non-IID",
    };

    /// <summary>The sentence that says what to do if the decision costs trained work; otherwise, null.</summary>
    public string? Advice => Kind switch
    {
        DecisionKind.Rejection => "Check its data and its learning rate.",
        DecisionKind.StateTransfer when DiscardedSteps >= Staleness.FewSteps => "To average instead, set 'bootstrap: none'.",
        DecisionKind.Fragments when StepsPerAverage >= AveragingRate.TooManySteps => $"{AveragingRate.Advice}.",
        _ => null,
    };

    /// <summary>Returns the present decisions of a running worker.</summary>
    public static IEnumerable<Decision> Of(WorkerView worker, ClusterView view)
    {
        WorkerDecisions made = worker.Status!.Decisions;
        foreach (string peer in made.RejectedPeers.Distinct(StringComparer.Ordinal).Take(MaxRejected))
            yield return new(DecisionKind.Rejection, peer);

        // In most healthy runs, a worker starts a moment after the first one and copies its model. That is not worth reporting.
        if (made.StateTransferSource is { } source && (made.DiscardedSteps >= Staleness.FewSteps || HasJoinedLate(worker, view)))
        {
            yield return new(DecisionKind.StateTransfer, source)
            {
                Step = made.StateTransferRound,
                DiscardedSteps = (long)made.DiscardedSteps,
            };
        }

        if (made.IsIsolated) yield return new(DecisionKind.Isolation);
        if (made.IsNonIid) yield return new(DecisionKind.NonIid);
        if (made.WaitsForExchanges) yield return new(DecisionKind.Waiting);
        if (made is { FragmentLimit: not FragmentLimit.None, StepsPerAverage: >= MinStepsShown and var steps } && view.Running.Count() > 1)
            yield return new(DecisionKind.Fragments) { StepsPerAverage = (long)Math.Round(steps), Limit = made.FragmentLimit };
        if (made.OuterGain > 0) yield return new(DecisionKind.OuterOptimizer) { Gain = Math.Round(made.OuterGain, 1) };
    }

    /// <summary>Returns a sentence without its period, such as <c>w1 and w2 reject the model of w3 as an outlier</c>.</summary>
    public string Describe(string workers, bool isOne)
    {
        string s = isOne ? "s" : "";
        return Kind switch
        {
            DecisionKind.Rejection => $"{workers} reject{s} the model of {Peer} as an outlier",
            DecisionKind.StateTransfer => $"{workers} copied the model of {Peer} at step {Numbers.Count(Step)}"
                + (DiscardedSteps <= 0 ? "" : $", discarding {Numbers.Count(DiscardedSteps)} local step{(DiscardedSteps == 1 ? "" : "s")}"),
            DecisionKind.Isolation => $"{workers} loaded new weights and average{s} only with peers that did the same",
            DecisionKind.NonIid => $"{workers} detect{s} non-IID data",
            DecisionKind.Waiting => $"{workers} wait{s} for fast exchanges to finish",
            DecisionKind.Fragments => $"{workers} average{s} the full model once every {Numbers.Count(StepsPerAverage)} steps, because "
                + AveragingRate.Reason(Limit),
            _ => FormattableString.Invariant($"{workers} run{s} the outer optimizer with a gain of {Gain:0.#}"),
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
            DecisionKind.Fragments => $"{workers} average{s} the full model in each exchange again",
            _ => $"{workers} no longer run{s} the outer optimizer",
        };
    }

    private static bool HasJoinedLate(WorkerView worker, ClusterView view) =>
        view.Running.Any(other => other.Uptime > worker.Uptime + StartupSkew);
}
