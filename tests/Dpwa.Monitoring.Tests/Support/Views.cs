using Dpwa.Cli.Watch;

namespace Dpwa.Monitoring.Tests.Support;

/// <summary>Creates views of a cluster, as if its workers had been queried.</summary>
internal static class Views
{
    public static readonly DateTimeOffset Start = new(2026, 5, 1, 12, 0, 0, TimeSpan.Zero);

    public static ClusterView At(double seconds, params WorkerView[] workers) => new(Start.AddSeconds(seconds), workers);

    public static WorkerView Running(string name, ulong life = 1, long step = 1, double? loss = 1, params ExchangeRecord[] news) =>
        new(new(name, "127.0.0.1", 1), WatchState.Running, Start)
        {
            Status = new()
            {
                Name = name,
                Version = "1",
                Incarnation = life,
                Process = 1,
                Started = Start,
                Now = Start,
                Step = step,
                Clock = step,
                Loss = loss,
                Exchanges = news,
            },
            News = news,
            StepsPerSecond = 2,
        };

    /// <summary>Returns a worker that has answered before, in its first life, but does not answer now.</summary>
    public static WorkerView Silent(string name, string why = "connection refused") =>
        Running(name) with
        {
            State = WatchState.NotAnswering,
            News = [],
            StepsPerSecond = null,
            Failure = new(FailureKind.Unreachable, why),
        };

    public static WorkerView Deciding(this WorkerView worker, WorkerDecisions decisions) =>
        worker with { Status = worker.Status! with { Decisions = decisions } };

    public static ExchangeRecord Averaged(long number, string peer) =>
        new(number, Start, number, UpdateOutcome.Averaged, peer, 0.5, 100, 0, null);

    public static ExchangeRecord Without(UpdateOutcome outcome, long number, string? peer) =>
        new(number, Start, number, outcome, peer, 0, 0, 0, "for a reason");
}
