using System.Text.Json.Nodes;
using Dpwa.Cli.Output;

namespace Dpwa.Cli.Watch;

/// <summary>The JSON output of <c>dpwa status</c> and <c>dpwa top</c>.</summary>
internal static class ViewJson
{
    public static JsonObject Of(ClusterView view, string? config, IReadOnlyList<ClusterEvent>? events = null) => new()
    {
        ["config"] = config,
        ["at"] = view.At,
        ["running"] = view.Running.Count(),
        ["progress"] = view.Progress?.Done,
        ["step"] = view.Progress?.Step?.Number,
        ["maxSteps"] = view.Progress?.Step is { Total: > 0 } step ? step.Total : null,
        ["secondsLeft"] = view.Progress?.SecondsLeft,
        ["consensusDistance"] = view.ConsensusDistance,
        ["clockSpread"] = view.ClockSpread,
        ["meanLoss"] = view.MeanLoss,
        ["evaluation"] = Json.Of(view.Evaluation, JsonTypes.Default.Evaluation),
        ["updatesPerSecond"] = view.StepsPerSecond,
        ["samplesPerSecond"] = view.SamplesPerSecond,
        ["workers"] = Json.Array(view.Workers.Select(Of)),
        ["decisions"] = Json.Of(ClusterDecision.Of(view), JsonTypes.Default.Decisions),
        ["events"] = Json.Of(events, JsonTypes.Default.Events),
    };

    private static JsonObject Of(WorkerView worker) => new()
    {
        ["name"] = worker.Endpoint.Name,
        ["host"] = worker.Endpoint.Host,
        ["port"] = worker.Endpoint.Port,
        ["machine"] = worker.Machine,
        ["state"] = Json.Word(worker.State),
        ["phase"] = worker.State is WatchState.Running ? Json.Word(worker.Status?.Phase) : null,
        ["evaluating"] = worker is { State: WatchState.Running, Status.IsEvaluating: true },
        ["since"] = worker.Since,
        ["answeredAt"] = worker.AnsweredAt,
        ["version"] = worker.Status?.Version,
        ["process"] = worker.Status?.Process,
        ["step"] = worker.Status?.ShownStep,
        ["updates"] = worker.Status?.Step,
        ["progress"] = worker.Status?.Progress,
        ["clock"] = worker.Status?.Clock,
        ["loss"] = worker.Status?.Loss,
        ["updatesPerSecond"] = worker.StepsPerSecond,
        ["samplesPerSecond"] = worker.SamplesPerSecond,
        ["exchanges"] = worker.Status?.Averaged,
        ["failed"] = worker.Status?.Failed,
        ["bytesIn"] = worker.BytesIn,
        ["bytesOut"] = worker.BytesOut,
        ["bytesInPerSecond"] = worker.BytesInPerSecond,
        ["bytesOutPerSecond"] = worker.BytesOutPerSecond,
        ["score"] = worker.Score,
        ["blockedSeconds"] = worker.Status?.BlockedSeconds,
        ["modelReplacements"] = worker.Status?.ModelReplacements,
        ["decisions"] = Json.Of(worker.Status?.Decisions, JsonTypes.Default.WorkerDecisions),
        ["roundTripSeconds"] = worker.RoundTrip?.TotalSeconds,
        ["clockOffsetSeconds"] = worker.ClockOffset?.TotalSeconds,
        ["failureKind"] = Json.Word(worker.Failure?.Kind),
        ["failure"] = worker.Failure?.Text,
        ["lastFailure"] = worker.LastFailure is { } last ? Of(last) : null,
    };

    private static JsonObject Of(ExchangeRecord exchange) => new()
    {
        ["at"] = exchange.At,
        ["update"] = exchange.Step,
        ["peer"] = exchange.Peer,
        ["outcome"] = Json.Word(exchange.Outcome),
        ["reason"] = exchange.Reason,
    };
}
