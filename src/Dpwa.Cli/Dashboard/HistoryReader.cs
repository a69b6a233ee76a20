using System.Text.Json;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Microsoft.Data.Sqlite;

namespace Dpwa.Cli.Dashboard;

/// <summary>Reads stored runs, also while a dashboard writes to the file.</summary>
/// <remarks>
/// <see cref="DashboardServer"/> calls this for concurrent requests, so each call opens its own connection. The file has
/// one row per time and worker (see <see cref="HistoryStore"/>). <see cref="History"/> turns those rows into the series of
/// equal length that the charts need, within one transaction, so that it never sees half of an update.
/// </remarks>
internal sealed class HistoryReader(string path)
{
    /// <summary>The position of the loss among the values of a point.</summary>
    private static readonly int LossIndex = Array.IndexOf(HistoryStore.ClusterColumns, "loss");

    /// <summary>The position of the clock, which follows the cluster's columns.</summary>
    private static readonly int ClockIndex = HistoryStore.ClusterColumns.Length;

    /// <summary>Returns the runs, the newest first.</summary>
    /// <exception cref="LaunchException">The file cannot be read.</exception>
    public IReadOnlyList<StoredRun> Runs()
    {
        using SqliteConnection connection = HistoryDatabase.Open(path, create: false);
        return Runs(connection);
    }

    /// <summary>Returns one run with at most this number of points; null if there is no such run.</summary>
    /// <exception cref="LaunchException">The file cannot be read.</exception>
    public RecordedRun? History(long run, int points)
    {
        using SqliteConnection connection = HistoryDatabase.Open(path, create: false);
        using SqliteTransaction snapshot = connection.BeginTransaction(deferred: true);
        if (Runs(connection).FirstOrDefault(known => known.Id == run) is not { } summary) return null;

        long width = HistoryStore.WidthOfPoints(connection, run, points);
        var times = new List<double>();
        Dictionary<string, List<float?>> cluster =
            HistoryStore.ClusterColumns.ToDictionary(column => column, _ => new List<float?>(), StringComparer.Ordinal);
        var workers = summary.Workers.ToDictionary(name => name, name => new WorkerSeries(name, [], []), StringComparer.Ordinal);

        foreach ((long time, string worker, float?[] values) in
            connection.Rows($"{HistoryStore.MergedPoints} ORDER BY time, worker", ReadPoint, run, width))
        {
            if (worker != HistoryStore.WholeCluster)
            {
                workers[worker].Loss[^1] = values[LossIndex];
                workers[worker].Clock[^1] = values[ClockIndex];
                continue;
            }

            // The cluster's row is the first of each time. It adds an empty slot for each worker, which the next rows fill.
            times.Add(time / 1000.0);
            foreach ((string column, float? value) in HistoryStore.ClusterColumns.Zip(values)) cluster[column].Add(value);
            foreach (WorkerSeries series in workers.Values)
            {
                series.Loss.Add(null);
                series.Clock.Add(null);
            }
        }

        List<Edge> edges = connection.Rows(
            "SELECT source, target, averaged, failed FROM edge WHERE run = $0",
            row => new Edge(row.GetString(0), row.GetString(1), row.GetInt64(2), row.GetInt64(3)), run);
        List<ClusterEvent> events = connection.Rows(
            "SELECT at, worker, kind, text FROM event WHERE run = $0 ORDER BY id",
            row => new ClusterEvent(Time(row, 0), row.GetString(1), (ClusterEventKind)row.GetInt32(2), row.GetString(3)), run);
        return new RecordedRun(summary, width / 1000.0, times, [.. workers.Values], cluster, edges, events);
    }

    internal static List<StoredRun> Runs(SqliteConnection connection) => connection.Rows(
        """
        SELECT id, title, started, ended, (SELECT json_group_array(name) FROM
            (SELECT name FROM worker WHERE worker.run = run.id ORDER BY rowid))
        FROM run ORDER BY id DESC
        """,
        row => new StoredRun(
            row.GetInt64(0), row.GetString(1), Time(row, 2), Time(row, 3),
            JsonSerializer.Deserialize(row.GetString(4), JsonTypes.Default.StringArray)!));

    private static (long Time, string Worker, float?[] Values) ReadPoint(SqliteDataReader row)
    {
        IEnumerable<float?> values = Enumerable.Range(2, row.FieldCount - 2).Select(i => row.IsDBNull(i) ? (float?)null : row.GetFloat(i));
        return (row.GetInt64(0), row.GetString(1), [.. values]);
    }

    private static DateTimeOffset Time(SqliteDataReader row, int column) => DateTimeOffset.FromUnixTimeMilliseconds(row.GetInt64(column));
}

/// <param name="Title">The path of the configuration.</param>
/// <param name="Ended">The time when one of its workers was last seen running.</param>
internal sealed record StoredRun(long Id, string Title, DateTimeOffset Started, DateTimeOffset Ended, IReadOnlyList<string> Workers);

/// <summary>The data of a run. Each series has one value for each of the times; null where it is unknown.</summary>
/// <param name="Width">The number of seconds that one point covers.</param>
/// <param name="Times">The start of each point, in seconds since the run started.</param>
/// <param name="Cluster">The series of the whole cluster, by their names in <see cref="ClusterPoint"/>.</param>
/// <param name="Events">The event log, oldest first.</param>
internal sealed record RecordedRun(
    StoredRun Run,
    double Width,
    IReadOnlyList<double> Times,
    IReadOnlyList<WorkerSeries> Workers,
    IReadOnlyDictionary<string, List<float?>> Cluster,
    IReadOnlyList<Edge> Edges,
    IReadOnlyList<ClusterEvent> Events);

internal sealed record WorkerSeries(string Name, List<float?> Loss, List<float?> Clock);

/// <summary>The number of exchanges in which one worker received another's parameters, or failed to.</summary>
internal sealed record Edge(string From, string To, long Averaged, long Failed);
