using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Microsoft.Data.Sqlite;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Converts updates to the data for the page, and stores them. A run continues as long as any of its workers is alive,
/// even if other workers or the dashboard restart.
/// </summary>
/// <remarks>
/// The recorder recognizes a run by its workers' incarnations, the numbers that identify their processes. If none of the
/// workers that answer has a known incarnation, a new run begins. Updates that cannot be stored stay in memory and are
/// retried with the next one. Only the loop in <see cref="DashboardServer.WatchAsync"/> calls this class, which is not
/// thread-safe.
/// </remarks>
internal sealed class HistoryRecorder
{
    // The page cannot show more exchanges per second.
    private const int MaxExchanges = 300;

    /// <summary>The number of updates that wait in memory while the file cannot be written. Older ones are dropped.</summary>
    private const int MaxUnwritten = 600;

    private readonly HistoryStore _store;
    private readonly string _title;
    private readonly Dictionary<string, int> _indexes;
    private readonly ClusterEvents _events = new();
    private readonly List<PageUpdate> _unwritten = [];
    private readonly Dictionary<string, ulong> _incarnations = [];
    private DateTimeOffset _started;
    private DateTimeOffset? _firstUpdateAt;

    /// <summary>The run's number in the store; null until the run has been stored.</summary>
    private long? _run;

    // False until a worker has answered. Until then, the run is the last one in the store.
    private bool _hasRun;

    public HistoryRecorder(HistoryStore store, string title, IReadOnlyList<string> workers)
    {
        _store = store;
        _title = title;
        _indexes = workers.Select((name, index) => (name, index)).ToDictionary(StringComparer.Ordinal);
        if (store.Last() is { } last)
        {
            _run = last.Run.Id;
            _started = last.Run.Started;
            _incarnations = last.Incarnations;
        }
    }

    /// <summary>Stores an update, and returns what the page gets as JSON.</summary>
    public JsonObject Add(ClusterView view)
    {
        // Times are stored in milliseconds. Round now, so that live data and stored data are equal.
        view = view with { At = DateTimeOffset.FromUnixTimeMilliseconds(view.At.ToUnixTimeMilliseconds()) };
        IReadOnlyList<ClusterEvent> events = _events.Next(view);
        ChooseRun(view);
        view = view with { Workers = [.. view.Workers.Select(InThisRun)] };

        Exchange[] exchanges = NewExchanges(view);
        int averaged = exchanges.Count(exchange => exchange.Ok);
        var cluster = new ClusterPoint(
            view.Running.Count(), view.MeanLoss, view.ConsensusDistance, view.ClockSpread,
            view.StepsPerSecond, view.SamplesPerSecond, view.BytesInPerSecond, averaged, exchanges.Length - averaged);
        Exchange[] known = exchanges.Where(exchange => _indexes.ContainsKey(exchange.From) && exchange.From != exchange.To).ToArray();
        string? storageError = _hasRun ? Store(new PageUpdate(view, cluster, known, events)) : null;

        return new JsonObject
        {
            ["run"] = _hasRun ? _run : null,
            ["t"] = _hasRun ? Math.Max(0, (view.At - _started).TotalSeconds) : 0,
            ["at"] = view.At,
            ["workers"] = Json.Array(view.Workers.Select(ForPage)),
            ["cluster"] = Json.Of(cluster, JsonTypes.Default.ClusterPoint),
            ["progress"] = view.Progress is { } progress ? ForPage(progress) : null,
            ["exchanges"] = Json.Array(known.OrderBy(exchange => exchange.Ago).Take(MaxExchanges).Select(ForPage)),
            ["decisions"] = Json.Of(ClusterDecision.Of(view), JsonTypes.Default.Decisions),
            ["events"] = Json.Of(events, JsonTypes.Default.Events),
            ["notKept"] = storageError,
        };
    }

    /// <summary>Returns the exchanges that have succeeded or failed since the last update.</summary>
    private Exchange[] NewExchanges(ClusterView view)
    {
        // The first answer of a worker contains exchanges of the past. Include those of the last second.
        _firstUpdateAt ??= view.At;
        double watchedSeconds = (view.At - _firstUpdateAt.Value).TotalSeconds + 1;
        return (
            from worker in view.Running
            from exchange in worker.News
            let isAveraged = exchange.Outcome is UpdateOutcome.Averaged
            // In other steps there was no exchange, or it has not ended yet.
            where isAveraged || exchange.Outcome.IsFailure()
            let ago = (worker.Status!.Now - exchange.At).TotalSeconds
            where ago <= watchedSeconds
            select new Exchange(exchange.Peer ?? "", worker.Endpoint.Name, isAveraged, Math.Round(Math.Max(0, ago), 3))).ToArray();
    }

    /// <summary>Continues the run if a worker that answers was part of it; otherwise, begins a new one.</summary>
    private void ChooseRun(ClusterView view)
    {
        if (!view.Running.Any()) return;
        if (!view.Running.Any(IsKnownProcess))
        {
            _run = null;
            _started = view.At;
            _incarnations.Clear();
            _unwritten.Clear();
        }

        foreach (WorkerView worker in view.Running) _incarnations[worker.Endpoint.Name] = worker.Status!.Incarnation;
        _hasRun = true;
    }

    private bool IsKnownProcess(WorkerView worker) =>
        _incarnations.TryGetValue(worker.Endpoint.Name, out ulong known) && known == worker.Status!.Incarnation;

    /// <summary>
    /// Corrects the state of a worker that does not answer: it may have died while no dashboard watched, or have
    /// answered only in an earlier run.
    /// </summary>
    private WorkerView InThisRun(WorkerView worker) => (worker.State, _hasRun && _incarnations.ContainsKey(worker.Endpoint.Name)) switch
    {
        (WatchState.Waiting, true) => worker with { State = WatchState.NotAnswering },
        (WatchState.NotAnswering, false) => worker with { State = WatchState.Waiting, Status = null },
        (WatchState.Left, false) => worker with { Status = null },
        _ => worker,
    };

    /// <summary>
    /// Returns the reason if the data cannot be stored: the disk is full, or another program locks the file. It is
    /// stored with a later update then.
    /// </summary>
    private string? Store(PageUpdate update)
    {
        if (_unwritten.Count == MaxUnwritten) _unwritten.RemoveAt(0);
        _unwritten.Add(update);
        try
        {
            _run ??= _store.Begin(_title, _indexes.Keys, _started);
            _store.Write(_run.Value, _unwritten);
            _unwritten.Clear();
            return null;
        }
        catch (SqliteException e)
        {
            return HistoryDatabase.Reason(e);
        }
    }

    private JsonObject ForPage(Exchange exchange) =>
        new() { ["from"] = _indexes[exchange.From], ["to"] = _indexes[exchange.To], ["ok"] = exchange.Ok, ["ago"] = exchange.Ago };

    private static JsonObject ForPage(ClusterProgress progress) =>
        new() { ["done"] = progress.Done, ["percent"] = progress.Percent, ["timeLeft"] = progress.TimeLeft };

    private static JsonObject ForPage(WorkerView worker) => new()
    {
        ["name"] = worker.Endpoint.Name,
        ["state"] = Json.Word(worker.State),
        ["condition"] = worker.Condition,
        ["step"] = worker.Status?.ShownStep,
        ["clock"] = worker.Status?.Clock,
        ["loss"] = worker.Status?.Loss,
        ["steps"] = worker.StepsPerSecond,
        ["samples"] = worker.SamplesPerSecond,
        ["bytes"] = worker.BytesInPerSecond,
        ["averaged"] = worker.Status?.Averaged,
        ["failed"] = worker.Status?.Failed,
        ["score"] = worker.Score,
        ["error"] = worker.State switch
        {
            WatchState.Running => worker.LastFailure?.Reason ?? worker.LastFailure?.Outcome.ToString(),
            WatchState.Left => null,
            WatchState.Waiting when worker.IsAbsent => null,
            _ => worker.Failure?.Text,
        },
    };
}

internal sealed record PageUpdate(
    ClusterView View, ClusterPoint Cluster, IReadOnlyList<Exchange> Exchanges, IReadOnlyList<ClusterEvent> Events);

/// <param name="From">The worker whose parameters were received, or should have been.</param>
/// <param name="To">The worker that averaged them.</param>
/// <param name="Ago">The number of seconds between the exchange and the update.</param>
internal sealed record Exchange(string From, string To, bool Ok, double Ago);

/// <summary>The figures of the whole cluster, with the names that the page and the table "point" have for them.</summary>
/// <param name="Consensus">The distance between the workers' models.</param>
/// <param name="Spread">The difference between the largest and the smallest clock, in steps.</param>
/// <param name="Steps">Steps per second; samples and received bytes too.</param>
/// <param name="Averaged">The number of successful exchanges since the last update.</param>
internal sealed record ClusterPoint(
    int Running, double? Loss, double? Consensus, double? Spread, double? Steps, double? Samples, double? Bytes, int Averaged, int Failed);
