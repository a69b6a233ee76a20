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
            before.Workers.Zip(view.Workers).SelectMany(pair => OfWorker(pair.First, pair.Second, view.At));
        return [.. ofWorkers, .. OfLinks(before, view), .. _decisions.Next(view)];
    }

    private static IEnumerable<ClusterEvent> OfWorker(WorkerView before, WorkerView after, DateTimeOffset at)
    {
        string name = after.Endpoint.Name;
        if (after.State is WatchState.Running && !IsSameProcess(before, after))
        {
            string what = before.Status is null || before.State is WatchState.Left ? "started" : "restarted";
            yield return new(at, name, ClusterEventKind.Started, $"{name} {what} (pid {after.Status!.Process})");
        }
        else if (after.State is WatchState.Running)
        {
            if (before.State is not WatchState.Running)
                yield return new(at, name, ClusterEventKind.Recovered, $"{name} is responding again");
        }
        else if (before.State != after.State)
        {
            yield return after.State is WatchState.Left
                ? new(at, name, ClusterEventKind.Left, $"{name} exited")
                : new(at, name, ClusterEventKind.Silent, $"{name} stopped responding: {after.Failure?.Text}");
        }
    }

    private IEnumerable<ClusterEvent> OfLinks(ClusterView before, ClusterView after)
    {
        // Workers outside the configuration are not queried, so only the reports of their peers count.
        var away = before.Workers.Concat(after.Workers).Where(worker => worker.State is not WatchState.Running)
            .Select(worker => worker.Endpoint.Name).ToHashSet(StringComparer.Ordinal);
        List<(string Asker, string Peer, string? Error)> changes = [];
        foreach ((WorkerView first, WorkerView second) in
            before.Workers.Zip(after.Workers).Where(pair => pair.Second.State is WatchState.Running))
        {
            string asker = second.Endpoint.Name;
            if (!IsSameProcess(first, second))
            {
                // A peer that was missing when the worker started may be there now.
                _failing.RemoveWhere(link => link.Asker == asker);
                continue;
            }

            ILookup<string, long> failures = first.Status!.Peers.ToLookup(peer => peer.Name, peer => peer.Failures, StringComparer.Ordinal);
            foreach (PeerStatus peer in second.Status!.Peers)
            {
                (string asker, string Name) link = (asker, peer.Name);
                bool hasFailed = peer.IsFailing && peer.Failures > failures[peer.Name].FirstOrDefault() && !away.Contains(peer.Name);
                bool hasChanged = peer.LastError is null ? _failing.Remove(link) : hasFailed && _failing.Add(link);
                if (hasChanged) changes.Add((asker, peer.Name, peer.LastError));
            }

            var known = second.Status.Peers.Select(peer => peer.Name).ToHashSet(StringComparer.Ordinal);
            _failing.RemoveWhere(link => link.Asker == asker && !known.Contains(link.Peer));
        }

        foreach (IGrouping<(string Peer, bool IsFailing), (string Asker, string Peer, string? Error)> change in
            changes.GroupBy(link => (link.Peer, IsFailing: link.Error is not null)).Take(MaxLinks))
        {
            string peer = change.Key.Peer;
            string askers = Screen.Names([.. change.Select(link => link.Asker)]);
            string verb = change.Count() == 1 ? "exchanges" : "exchange";
            yield return change.Key.IsFailing
                ? new(after.At, peer, ClusterEventKind.Failing, $"{askers} failed to exchange with {peer}: {change.First().Error}")
                : new(after.At, peer, ClusterEventKind.Recovered, $"{askers} {verb} with {peer} again");
        }
    }

    private static bool IsSameProcess(WorkerView before, WorkerView after) => before.Status?.Incarnation == after.Status!.Incarnation;
}
