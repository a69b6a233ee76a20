using System.Runtime.CompilerServices;
using Dpwa.Monitoring;
using Dpwa.Runtime;
using Dpwa.Security;

namespace Dpwa.Cli.Watch;

/// <summary>
/// Queries the status of all workers in parallel, repeatedly, and keeps the last answer of each. Not thread-safe.
/// </summary>
internal sealed class ClusterWatch : IDisposable
{
    private readonly IReadOnlyList<WatchedNode> _nodes;
    private readonly TimeSpan _timeout;
    private readonly TimeProvider _time;

    /// <param name="timeout">The time that a worker has to answer, including the connection. No update takes
    /// longer.</param>
    public ClusterWatch(IReadOnlyList<DpwaNode> nodes, Func<DpwaNode, INodeQuery> query, TimeSpan timeout, TimeProvider time)
    {
        _nodes = [.. nodes.Select(node => new WatchedNode(node, query(node), time))];
        (_timeout, _time) = (timeout, time);
    }

    /// <summary>Whether to ask for sketches of the parameters, which <see cref="ClusterView.ConsensusDistance"/> needs.</summary>
    public bool WithSketches { get; init; } = true;

    /// <summary>Creates a watch for all workers of a configuration.</summary>
    /// <exception cref="DpwaConfigurationException">A certificate or key is missing or invalid.</exception>
    public static ClusterWatch Open(DpwaOptions options, TimeSpan timeout)
    {
        var me = Operator.Of(options, timeout);
        return new(options.Nodes, node => me.Query(node, options), timeout, TimeProvider.System);
    }

    /// <summary>Queries all workers once, and returns when each has answered or timed out.</summary>
    public async Task<ClusterView> AskAsync(CancellationToken ct = default)
    {
        NodeView[] views = await Task.WhenAll(_nodes.Select(node => node.AskAsync(WithSketches, _timeout, ct)));
        // The peers' views of each worker, from workers that answered in this update.
        ILookup<string, PeerStatus> opinions = views.Where(view => view.State is WatchState.Running).SelectMany(view => view.Status!.Peers)
            .ToLookup(peer => peer.Name, StringComparer.Ordinal);
        return new(_time.GetUtcNow(), [.. _nodes.Zip(views, (node, view) =>
        {
            IEnumerable<PeerStatus> seen = opinions[view.Node.Name];
            NodeView known = view.State is not WatchState.Running && seen.Any(peer => peer.State is PeerState.Left) ? node.HasLeft() : view;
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
        foreach (WatchedNode node in _nodes) node.Dispose();
    }
}
