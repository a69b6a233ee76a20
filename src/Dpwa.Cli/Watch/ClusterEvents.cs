using Dpwa.Cli.Output;

namespace Dpwa.Cli.Watch;

/// <summary>The kinds of events. Stored runs contain their numbers, so add new ones at the end.</summary>
internal enum ClusterEventKind
{
    Started,
    // A worker answers again, others exchange with it again, or a decision has ended.
    Recovered,
    Left,
    // Other workers fail to exchange with a worker that responds to this process.
    Failing,
    Silent,
    Decision,
    // A decision that costs trained work.
    DecisionWarning,
}

/// <summary>A change between two updates.</summary>
internal sealed record ClusterEvent(DateTimeOffset At, string Worker, ClusterEventKind Kind, string Text)
{
    public bool IsBad => Kind is ClusterEventKind.Failing or ClusterEventKind.Silent;
}

/// <summary>
/// Finds changes between updates. A problem causes one event when it starts and one when it ends, however often workers
/// retry. Of the state at the first update, only decisions are events. If a worker stops answering, the failures of its
/// peers are not reported separately.
/// </summary>
/// <remarks>
/// <c>dpwa top</c> and the dashboard pass each update to <see cref="Next"/>, in order. It compares the update with the
/// previous one, worker by worker and then link by link. A link leads from the asker, which starts an exchange, to its
/// peer. The class is not thread-safe.
/// </remarks>
internal sealed class ClusterEvents
{
    // Workers report the names of their peers, so a faulty one could report any number of them.
    private const int MaxLinks = 100;

    // Reported failures that have not ended.
    private readonly HashSet<(string Asker, string Peer)> _failing = [];
    private readonly DecisionEvents _decisions = new();
    private ClusterView? _before;

    public IReadOnlyList<ClusterEvent> Next(ClusterView view)
    {
        ClusterView? before = _before;
        _before = view;
        if (before is null) return _decisions.Next(view);
        IEnumerable<ClusterEvent> ofWorkers =
            before.Workers.Zip(view.Workers, (first, second) => OfWorker(first, second, view.At)).OfType<ClusterEvent>();
        return [.. ofWorkers, .. OfLinks(before, view), .. _decisions.Next(view)];
    }

    private static ClusterEvent? OfWorker(WorkerView before, WorkerView after, DateTimeOffset at)
    {
        string name = after.Endpoint.Name;
        if (after.State is WatchState.Running && !IsSameProcess(before, after))
        {
            string what = before.Status is null || before.State is WatchState.Left ? "started" : "restarted";
            return new(at, name, ClusterEventKind.Started, $"{name} {what} (pid {after.Status!.Process})");
        }

        if (before.State == after.State) return null;
        return after.State switch
        {
            WatchState.Running => new(at, name, ClusterEventKind.Recovered, $"{name} is responding again"),
            WatchState.Left => new(at, name, ClusterEventKind.Left, $"{name} exited"),
            _ => new(at, name, ClusterEventKind.Silent, $"{name} stopped responding: {after.Failure?.Text}"),
        };
    }

    private IEnumerable<ClusterEvent> OfLinks(ClusterView before, ClusterView after)
    {
        // Workers outside the configuration are not queried, so only the reports of their peers count.
        var away = before.Workers.Concat(after.Workers).Where(worker => worker.State is not WatchState.Running)
            .Select(worker => worker.Endpoint.Name).ToHashSet(StringComparer.Ordinal);
        List<LinkChange> changes = [];
        foreach ((WorkerView first, WorkerView second) in before.Workers.Zip(after.Workers))
        {
            if (second.State is WatchState.Running) changes.AddRange(UpdateLinks(first, second, away));
        }

        return changes.GroupBy(change => (change.Peer, change.IsFailing)).Take(MaxLinks).Select(same => Describe([.. same], after.At));
    }

    /// <summary>Updates which links of a running worker are failing, and returns those that have begun or ceased to.</summary>
    private List<LinkChange> UpdateLinks(WorkerView before, WorkerView after, HashSet<string> away)
    {
        string asker = after.Endpoint.Name;
        if (!IsSameProcess(before, after))
        {
            // A peer that was missing when the worker started may be there now.
            _failing.RemoveWhere(link => link.Asker == asker);
            return [];
        }

        List<LinkChange> changes = [];
        ILookup<string, long> failures = before.Status!.Peers.ToLookup(peer => peer.Name, peer => peer.Failures, StringComparer.Ordinal);
        foreach (PeerStatus peer in after.Status!.Peers)
        {
            bool hasFailed = peer.IsFailing && peer.Failures > failures[peer.Name].FirstOrDefault() && !away.Contains(peer.Name);
            bool hasChanged = false;
            if (peer.LastError is null) hasChanged = _failing.Remove((asker, peer.Name));
            else if (hasFailed) hasChanged = _failing.Add((asker, peer.Name));
            if (hasChanged) changes.Add(new(asker, peer.Name, peer.LastError));
        }

        var known = after.Status.Peers.Select(peer => peer.Name).ToHashSet(StringComparer.Ordinal);
        _failing.RemoveWhere(link => link.Asker == asker && !known.Contains(link.Peer));
        return changes;
    }

    /// <summary>Makes one event of the same change that several workers have seen with one peer.</summary>
    private static ClusterEvent Describe(LinkChange[] same, DateTimeOffset at)
    {
        string peer = same[0].Peer;
        string askers = Screen.Names([.. same.Select(change => change.Asker)]);
        if (same[0].IsFailing) return new(at, peer, ClusterEventKind.Failing, $"{askers} failed to exchange with {peer}: {same[0].Error}");
        string verb = same.Length == 1 ? "exchanges" : "exchange";
        return new(at, peer, ClusterEventKind.Recovered, $"{askers} {verb} with {peer} again");
    }

    private static bool IsSameProcess(WorkerView before, WorkerView after) => before.Status?.Incarnation == after.Status!.Incarnation;

    /// <summary>A link that has begun to fail with an error, or has recovered if there is none.</summary>
    private sealed record LinkChange(string Asker, string Peer, string? Error)
    {
        public bool IsFailing => Error is not null;
    }
}
