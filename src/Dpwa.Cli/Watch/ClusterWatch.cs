using System.Runtime.CompilerServices;
using Dpwa.Hosting;

namespace Dpwa.Cli.Watch;

/// <summary>
/// Queries the status of all workers in parallel, repeatedly, and keeps the last answer of each. Not thread-safe.
/// </summary>
internal sealed class ClusterWatch : IDisposable
{
    private readonly IReadOnlyList<WatchedWorker> _workers;
    private readonly TimeSpan _timeout;
    private readonly TimeProvider _time;

    /// <param name="timeout">The time that a worker has to answer, including the connection. No update takes
    /// longer.</param>
    public ClusterWatch(IReadOnlyList<WorkerAddress> workers, Func<WorkerAddress, IWorkerQuery> query, TimeSpan timeout, TimeProvider time)
    {
        _workers = [.. workers.Select(worker => new WatchedWorker(worker, query(worker), time))];
        _timeout = timeout;
        _time = time;
    }

    /// <summary>Whether to ask for sketches of the parameters, which <see cref="ClusterView.ConsensusDistance"/> needs.</summary>
    public bool WithSketches { get; init; } = true;

    /// <summary>Returns a query that lets one worker fetch the status of another; null if the workers do not do that.</summary>
    public Func<WorkerAddress, WorkerAddress, IWorkerQuery>? QueryThrough { get; init; }

    /// <summary>Queries all workers once, and returns when each has answered or timed out.</summary>
    public async Task<ClusterView> AskAsync(CancellationToken ct = default)
    {
        WorkerView[] views = await Task.WhenAll(_workers.Select(worker => worker.AskAsync(WithSketches, _timeout, ct)));
        WorkerView[] reached = [.. views.Where(view => view is { State: WatchState.Running, Through: null })];
        views = await Task.WhenAll(_workers.Zip(views, (worker, view) => AskThroughPeersAsync(worker, view, reached, ct)));
        ILookup<string, PeerStatus> opinions = ClusterView.OpinionsOf(views);
        return new(_time.GetUtcNow(), [.. _workers.Zip(views, (worker, view) =>
        {
            IEnumerable<PeerStatus> seen = opinions[view.Endpoint.Name];
            bool hasLeft = view.State is not WatchState.Running && seen.Any(peer => peer.State is PeerState.Left);
            WorkerView known = hasLeft ? worker.HasLeft() : view;
            return known with { Score = known.State is WatchState.Waiting ? null : seen.Average(peer => (double?)peer.Score) };
        })]);
    }

    /// <summary>Queries all workers now and then once per interval. An update that takes longer delays the next one.</summary>
    /// <param name="ct">Ends the updates with an <see cref="OperationCanceledException"/>.</param>
    public async IAsyncEnumerable<ClusterView> WatchAsync(TimeSpan interval, [EnumeratorCancellation] CancellationToken ct = default)
    {
        using var timer = new PeriodicTimer(interval, _time);
        do yield return await AskAsync(ct);
        while (await timer.WaitForNextTickAsync(ct));
    }

    public void Dispose()
    {
        foreach (WatchedWorker worker in _workers) worker.Dispose();
    }

    /// <summary>Asks a worker that has not answered through its peers: it may be behind a router. Returns the view that results.</summary>
    private async Task<WorkerView> AskThroughPeersAsync(WatchedWorker worker, WorkerView view, WorkerView[] reached, CancellationToken ct)
    {
        const int maxPeers = 3;
        if (QueryThrough is null || view.State is WatchState.Running) return view;
        foreach (WorkerView peer in reached.OrderByDescending(IsInTouch).Take(maxPeers))
        {
            if (await worker.TryRouteAsync(peer.Endpoint.Name, () => QueryThrough(peer.Endpoint, view.Endpoint), _timeout, ct))
                return await worker.AskAsync(WithSketches, _timeout, ct);
        }

        // The address of a worker behind a router may be that of any machine here, even of this one.
        if (view is not { IsAbsent: true, Endpoint.HasAddress: true } || RunningCluster.IsHere(view.Endpoint)) return view;
        string text = $"{view.Endpoint} does not respond, directly or through a peer; if it is behind NAT, it may still be training";
        return view with { IsAbsent = false, Failure = new(FailureKind.TimedOut, text) };

        bool IsInTouch(WorkerView peer) =>
            peer.Status!.Peers.Any(seen => seen.Name == view.Endpoint.Name && seen is { Exchanges: > 0, LastError: null });
    }
}
