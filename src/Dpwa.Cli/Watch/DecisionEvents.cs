namespace Dpwa.Cli.Watch;

/// <summary>
/// Finds the decisions that have begun or ended since the last update. Those of the first update are events too, so that a stored run
/// has them even if the dashboard was started late.
/// </summary>
/// <remarks>
/// A status lists only a worker's present decisions. This class therefore remembers those that it has reported for each
/// process, and compares them with every update that <see cref="ClusterEvents"/> passes in. It is not thread-safe.
/// </remarks>
internal sealed class DecisionEvents
{
    /// <summary>
    /// The time for which a decision from <see cref="DecisionKind.NonIid"/> on must be absent before it has ended. These depend on
    /// thresholds and on timing, and may change with each exchange.
    /// </summary>
    private static readonly TimeSpan Debounce = TimeSpan.FromSeconds(30);

    private readonly Dictionary<string, Reported> _workers = [];

    public IReadOnlyList<ClusterEvent> Next(ClusterView view)
    {
        List<(string Worker, Decision Decision)> begun = [];
        List<(string Worker, Decision Decision)> ended = [];
        foreach (WorkerView worker in view.Running)
        {
            Dictionary<Decision, DateTimeOffset> seen = OpenDecisionsOf(worker);

            // Figures are left out, because they have not settled yet when a decision begins.
            HashSet<Decision> present = [.. Decision.Of(worker, view).Select(decision => decision.WithoutFigures())];
            foreach (Decision decision in present)
            {
                if (!seen.ContainsKey(decision)) begun.Add((worker.Endpoint.Name, decision));
                seen[decision] = view.At;
            }

            foreach (Decision decision in seen.Keys.Except(present).ToArray())
            {
                if (decision.Kind >= DecisionKind.NonIid && view.At - seen[decision] < Debounce) continue;
                seen.Remove(decision);
                if (decision.Kind is not DecisionKind.StateTransfer && !HasLeft(decision.Peer, worker))
                    ended.Add((worker.Endpoint.Name, decision));
            }
        }

        return
        [
            .. ClusterDecision.Group(ended, view, hasEnded: true).Select(one => Event(one, ClusterEventKind.Recovered)),
            .. ClusterDecision.Group(begun, view).Select(one =>
                Event(one, one.IsWarning ? ClusterEventKind.DecisionWarning : ClusterEventKind.Decision)),
        ];

        ClusterEvent Event(ClusterDecision decision, ClusterEventKind kind) => new(view.At, decision.Worker, kind, decision.Text);
    }

    /// <summary>A peer that has shut down is no longer listed as rejected, but its model has not been accepted.</summary>
    private static bool HasLeft(string? peer, WorkerView worker) =>
        worker.Status!.Peers.Any(known => known.Name == peer && known.State is PeerState.Left);

    private Dictionary<Decision, DateTimeOffset> OpenDecisionsOf(WorkerView worker)
    {
        string name = worker.Endpoint.Name;
        ulong incarnation = worker.Status!.Incarnation;
        if (_workers.TryGetValue(name, out Reported? known) && known.Incarnation == incarnation) return known.Seen;

        // The worker is new or has restarted, so all its decisions count as new.
        var reported = new Reported(incarnation, Seen: []);
        _workers[name] = reported;
        return reported.Seen;
    }

    /// <summary>The reported decisions of a worker that have not ended, and when each was last seen.</summary>
    private sealed record Reported(ulong Incarnation, Dictionary<Decision, DateTimeOffset> Seen);
}
