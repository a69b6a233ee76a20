using Dpwa.Cli.Output;

namespace Dpwa.Cli.Watch;

/// <summary>A decision with all workers that have made it, so that a large cluster needs only one line for it.</summary>
/// <param name="Worker">The worker that it concerns most: the rejected one, or else the first that has made it.</param>
/// <param name="Advice">The sentence that says what to do if the decision costs trained work; otherwise, null.</param>
internal sealed record ClusterDecision(
    DecisionKind Kind, string Topic, string Worker, IReadOnlyList<string> Workers, string Text, string? Advice)
{
    private const int MaxCount = 100;

    public bool IsWarning => Advice is not null;

    /// <summary>Returns the present decisions of the running workers.</summary>
    public static IReadOnlyList<ClusterDecision> Of(ClusterView view) =>
        Group(from worker in view.Running from decision in Decision.Of(worker, view) select (worker.Endpoint.Name, decision), view);

    /// <summary>Groups equal decisions, and describes them or their end.</summary>
    public static IReadOnlyList<ClusterDecision> Group(
        IEnumerable<(string Worker, Decision Decision)> made, ClusterView view, bool hasEnded = false)
    {
        // Each worker has its own figures for a one-way method, so their common line shows the maxima.
        return
        [
            .. made.GroupBy(one => one.Decision.WithoutFigures())
                .OrderBy(same => same.Key.Kind)
                .Take(MaxCount)
                .Select(same => Describe(WithMaxima(same.Key, [.. same.Select(one => one.Decision)]), [.. same.Select(one => one.Worker)])),
        ];

        static Decision WithMaxima(Decision common, Decision[] same) =>
            common with { StepsPerVisit = same.Max(one => one.StepsPerVisit), SendRate = same.Max(one => one.SendRate) };

        ClusterDecision Describe(Decision decision, string[] workers)
        {
            string names = NamesOf(workers, view);
            bool isOne = workers.Length == 1;
            bool isAboutPeer = decision.Kind is DecisionKind.Rejection && view.Workers.Any(worker => worker.Endpoint.Name == decision.Peer);
            string concerned = isAboutPeer ? decision.Peer! : workers[0];
            if (hasEnded) return new(decision.Kind, decision.Topic, concerned, workers, decision.DescribeEnd(names, isOne), Advice: null);
            return new(decision.Kind, decision.Topic, concerned, workers, decision.Describe(names, isOne), decision.Advice);
        }
    }

    private static string NamesOf(string[] workers, ClusterView view)
    {
        if (workers.Length > 2 && workers.Length == view.Workers.Count) return $"All {workers.Length} workers";
        return Screen.Names(workers);
    }
}
