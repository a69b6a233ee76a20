using Dpwa.Monitoring;

namespace Dpwa.Cli.Watch;

/// <summary>The JSON output of <c>dpwa status</c> and <c>dpwa top</c>.</summary>
internal static class ViewJson
{
    public static object Of(ClusterView view, string config, IReadOnlyList<ClusterEvent>? events = null) => new
    {
        Config = config,
        view.At,
        Running = view.Running.Count(),
        view.ConsensusDistance,
        view.ClockSpread,
        view.MeanLoss,
        view.StepsPerSecond,
        view.SamplesPerSecond,
        Nodes = view.Nodes.Select(Of),
        Decisions = ClusterDecision.Of(view),
        Events = events,
    };

    private static object Of(NodeView node) => new
    {
        node.Node.Name,
        node.Node.Host,
        node.Node.Port,
        node.State,
        Phase = node.State is WatchState.Running ? node.Status?.Phase : null,
        node.Since,
        node.AnsweredAt,
        node.Status?.Version,
        node.Status?.Process,
        Step = node.Status?.Round,
        node.Status?.Clock,
        node.Status?.Loss,
        node.StepsPerSecond,
        node.SamplesPerSecond,
        Exchanges = node.Status?.Averaged,
        node.Status?.Failed,
        node.BytesIn,
        node.BytesOut,
        node.BytesInPerSecond,
        node.BytesOutPerSecond,
        node.Score,
        node.Status?.BlockedSeconds,
        node.Status?.ModelReplacements,
        node.Status?.Decisions,
        RoundTripSeconds = node.RoundTrip?.TotalSeconds,
        ClockOffsetSeconds = node.ClockOffset?.TotalSeconds,
        FailureKind = node.Failure?.Kind,
        Failure = node.Failure?.Text,
        LastFailure = node.LastFailure is { } last ? new { last.At, Step = last.Round, last.Peer, last.Outcome, last.Reason } : null,
    };
}
