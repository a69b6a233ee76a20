using System.Runtime.CompilerServices;
using Dpwa.Cli.Remote;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Ranks;

namespace Dpwa.Cli.Watch;

/// <summary>
/// Queries the status of all workers in parallel, repeatedly, and keeps the last answer of each. Not thread-safe.
/// </summary>
/// <remarks>
/// The monitoring commands and the launcher's progress bar get their data here. An update has three phases. First, each
/// <see cref="WatchedWorker"/> is queried. Then those that have not answered are queried through peers that have, if the
/// run supports that. Finally, each view is completed with opinions, which are the reports of other workers about that
/// worker.
/// </remarks>
/// <param name="timeout">The time that a worker has to answer, including the connection. No query takes longer.</param>
internal sealed class ClusterWatch(
    IReadOnlyList<WorkerAddress> workers, Func<WorkerAddress, IWorkerQuery> query, TimeSpan timeout, TimeProvider time) : IDisposable
{
    private readonly IReadOnlyList<WatchedWorker> _workers = [.. workers.Select(worker => new WatchedWorker(worker, query(worker), time))];

    /// <summary>Whether to ask for sketches of the parameters, which <see cref="ClusterView.ConsensusDistance"/> needs.</summary>
    public bool WithSketches { get; init; } = true;

    /// <summary>Returns a query that lets one worker fetch the status of another; null if the workers do not do that.</summary>
    public Func<WorkerAddress, WorkerAddress, IWorkerQuery>? QueryThrough { get; init; }

    /// <summary>Lists the machines of the run if it is watched with a token; otherwise, null.</summary>
    public RemoteRun? Remote { get; init; }

    /// <summary>Creates a watch that asks workers for their status.</summary>
    /// <param name="workers">The workers to ask directly; null for all, including those that only their peers can reach.</param>
    /// <param name="withSketches">See <see cref="WithSketches"/>.</param>
    public static ClusterWatch Of(Operator me, WorkerAddress[]? workers = null, bool withSketches = true) =>
        new(workers ?? WorkerNames.AllWorkers(me.Options), worker => me.Query(worker), me.Options.Timeout, TimeProvider.System)
        {
            WithSketches = withSketches,
            QueryThrough = workers is null && me.Options.Discovery?.Gossip is not null ? me.Query : null,
        };

    /// <summary>Creates a watch for the run of a token. It owns the run.</summary>
    public static ClusterWatch Of(RemoteRun run) =>
        new(WorkerNames.AllWorkers(run.Options), worker => run.Query(worker), run.Options.Timeout, run.Options.TimeProvider)
        {
            Remote = run,
            QueryThrough = run.Query,
        };

    /// <summary>Queries all workers once, and returns when each has answered or timed out.</summary>
    public async Task<ClusterView> AskAsync(CancellationToken ct = default)
    {
        if (Remote is not null) await Remote.UpdateAsync(RosterRequest.OnlyAsks, ct);
        WorkerView[] views = await Task.WhenAll(_workers.Select(worker => worker.AskAsync(WithSketches, timeout, ct)));
        WorkerView[] reached = [.. views.Where(view => view is { State: WatchState.Running, Through: null })];
        views = await Task.WhenAll(_workers.Zip(views, (worker, view) => AskThroughPeersAsync(worker, view, reached, ct)));

        ILookup<string, PeerStatus> opinions = ClusterView.OpinionsOf(views);
        DateTimeOffset now = time.GetUtcNow();
        for (int i = 0; i < views.Length; i++) views[i] = ApplyOpinions(_workers[i], views[i], opinions[views[i].Endpoint.Name]);
        if (Remote is null) return new ClusterView(now, views);

        views = [.. views.Select(view => ApplyRoster(view, Remote.MachineOf(view.Endpoint.Name)))];
        string absence = $"No worker of {Remote.Name} is running.\n{Remote.AdviceWithoutMachines()}";
        return new ClusterView(now, views) { Absence = views.All(view => view.IsVacant) ? absence : null };
    }

    /// <summary>Queries all workers now and then once per interval. An update that takes longer delays the next one.</summary>
    /// <param name="ct">Ends the updates with an <see cref="OperationCanceledException"/>.</param>
    public async IAsyncEnumerable<ClusterView> WatchAsync(TimeSpan interval, [EnumeratorCancellation] CancellationToken ct = default)
    {
        using var timer = new PeriodicTimer(interval, time);
        do yield return await AskAsync(ct);
        while (await timer.WaitForNextTickAsync(ct));
    }

    public void Dispose()
    {
        foreach (WatchedWorker worker in _workers) worker.Dispose();
        Remote?.Dispose();
    }

    /// <summary>Adds the machine of a worker. If the worker has not answered, the state of its machine may tell why.</summary>
    private static WorkerView ApplyRoster(WorkerView view, RosterEntry? machine)
    {
        if (machine is null) return view with { IsVacant = view.State is WatchState.Waiting };
        view = view with { Machine = machine.Machine.Host };
        if (view is not { State: WatchState.Waiting or WatchState.NotAnswering, Failure: { } failure }) return view;
        if (machine.Silence >= Admission.LeaseTime)
        {
            string text = $"its machine has been silent for {Words.Duration(machine.Silence)}";
            return view with { IsAbsent = false, Failure = new Failure(FailureKind.TimedOut, text) };
        }

        if (view.State is WatchState.Waiting && failure.Kind == FailureKind.NoRoute)
            return view with { Failure = failure with { Text = "its machine has joined, but the worker may still be starting" } };
        return view with { IsAbsent = false };
    }

    /// <summary>Adds what a worker's peers report about it: whether it has left, and its mean score.</summary>
    private static WorkerView ApplyOpinions(WatchedWorker worker, WorkerView view, IEnumerable<PeerStatus> opinions)
    {
        bool hasLeft = view.State is not WatchState.Running && opinions.Any(peer => peer.State is PeerState.Left);
        if (hasLeft) view = worker.HasLeft();

        double? score = view.State is WatchState.Waiting ? null : opinions.Average(peer => (double?)peer.Score);
        return view with { Score = score };
    }

    /// <summary>Asks a worker that has not answered through its peers: it may be behind a router. Returns the view that results.</summary>
    private async Task<WorkerView> AskThroughPeersAsync(WatchedWorker worker, WorkerView view, WorkerView[] reached, CancellationToken ct)
    {
        const int maxPeers = 3;
        if (QueryThrough is null || view.State is WatchState.Running) return view;

        // A free rank has no worker, and peers would only repeat the timeout of one that has a route.
        bool lacksRoute = view.Failure?.Kind == FailureKind.NoRoute;
        if (Remote is not null && (!lacksRoute || Remote.MachineOf(view.Endpoint.Name) is null)) return view;
        foreach (WorkerView peer in reached.OrderByDescending(IsInTouch).Take(maxPeers))
        {
            if (await worker.TryRouteAsync(peer.Endpoint.Name, () => QueryThrough(peer.Endpoint, view.Endpoint), timeout, ct))
                return await worker.AskAsync(WithSketches, timeout, ct);
        }

        // Behind NAT, a worker has a private address, which may belong to an unrelated machine on this network. A refused
        // connection therefore does not prove that a remote worker is absent.
        if (view is not { IsAbsent: true, Endpoint.HasAddress: true } || RunningCluster.IsHere(view.Endpoint)) return view;
        string text = $"{view.Endpoint} does not respond, directly or through a peer; if it is behind NAT, it may still be training";
        return view with { IsAbsent = false, Failure = new(FailureKind.TimedOut, text) };

        bool IsInTouch(WorkerView peer) =>
            peer.Status!.Peers.Any(seen => seen.Name == view.Endpoint.Name && seen is { Exchanges: > 0, LastError: null });
    }
}
