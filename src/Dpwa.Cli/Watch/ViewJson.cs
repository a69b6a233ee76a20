using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Monitoring;

namespace Dpwa.Cli.Watch;

/// <summary>The JSON output of <c>dpwa status</c> and <c>dpwa top</c>.</summary>
internal static class ViewJson
{
    public static JsonObject Of(ClusterView view, string config, IReadOnlyList<ClusterEvent>? events = null) => new()
    {
        ["config"] = config,
        ["at"] = view.At,
        ["running"] = view.Running.Count(),
        ["progress"] = view.Progress?.Done,
        ["secondsLeft"] = view.Progress?.SecondsLeft,
        ["consensusDistance"] = view.ConsensusDistance,
        ["clockSpread"] = view.ClockSpread,
        ["meanLoss"] = view.MeanLoss,
        ["stepsPerSecond"] = view.StepsPerSecond,
        ["samplesPerSecond"] = view.SamplesPerSecond,
        ["workers"] = Json.Array(view.Workers.Select(Of)),
        ["decisions"] = Json.Of(ClusterDecision.Of(view), JsonTypes.Default.Decisions),
        ["events"] = Json.Of(events, JsonTypes.Default.Events),
    };

    private static JsonObject Of(NodeView node) => new()
    {
        ["name"] = node.Node.Name,
        ["host"] = node.Node.Host,
        ["port"] = node.Node.Port,
        ["state"] = Json.Word(node.State),
        ["phase"] = node.State is WatchState.Running ? Json.Word(node.Status?.Phase) : null,
        ["since"] = node.Since,
        ["answeredAt"] = node.AnsweredAt,
        ["version"] = node.Status?.Version,
        ["process"] = node.Status?.Process,
        ["step"] = node.Status?.Round,
        ["progress"] = node.Status?.Progress,
        ["clock"] = node.Status?.Clock,
        ["loss"] = node.Status?.Loss,
        ["stepsPerSecond"] = node.StepsPerSecond,
        ["samplesPerSecond"] = node.SamplesPerSecond,
        ["exchanges"] = node.Status?.Averaged,
        ["failed"] = node.Status?.Failed,
        ["bytesIn"] = node.BytesIn,
        ["bytesOut"] = node.BytesOut,
        ["bytesInPerSecond"] = node.BytesInPerSecond,
        ["bytesOutPerSecond"] = node.BytesOutPerSecond,
        ["score"] = node.Score,
        ["blockedSeconds"] = node.Status?.BlockedSeconds,
        ["modelReplacements"] = node.Status?.ModelReplacements,
        ["decisions"] = Json.Of(node.Status?.Decisions, JsonTypes.Default.WorkerDecisions),
        ["roundTripSeconds"] = node.RoundTrip?.TotalSeconds,
        ["clockOffsetSeconds"] = node.ClockOffset?.TotalSeconds,
        ["failureKind"] = Json.Word(node.Failure?.Kind),
        ["failure"] = node.Failure?.Text,
        ["lastFailure"] = node.LastFailure is { } last ? Of(last) : null,
    };

    private static JsonObject Of(ExchangeRecord exchange) => new()
    {
        ["at"] = exchange.At,
        ["step"] = exchange.Round,
        ["peer"] = exchange.Peer,
        ["outcome"] = Json.Word(exchange.Outcome),
        ["reason"] = exchange.Reason,
    };
}
