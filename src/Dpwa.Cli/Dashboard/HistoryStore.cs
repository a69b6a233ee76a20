using Dpwa.Cli.Watch;
using Microsoft.Data.Sqlite;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Stores runs in a SQLite file that only one dashboard writes to. The points of a long run are merged from time to
/// time, so that a run of a month takes no more space than one of an hour.
/// </summary>
/// <remarks>
/// A point holds the figures of one worker, or of the whole cluster, at one time since the start of the run. An edge counts
/// the exchanges from one worker to another. After every <see cref="MaxPoints"/> updates, the run is divided into equal
/// intervals, and each worker's points in an interval are replaced by one. <see cref="HistoryRecorder"/> writes through this
/// class, which is not thread-safe. A lock file keeps other dashboards out, and <see cref="HistoryReader"/> uses its own
/// connections.
/// </remarks>
internal sealed class HistoryStore : IDisposable
{
    /// <summary>The number of points that a merge leaves at most. It is also the number of updates between two merges.</summary>
    public const int MaxPoints = 1024;

    /// <summary>The number of events that are kept for each run. Older ones are deleted.</summary>
    public const int MaxEvents = 2000;

    /// <summary>
    /// The number of runs that are kept for each title. Older ones are deleted when a new one begins. Workers decide when that
    /// happens, so they must not displace the runs of other titles.
    /// </summary>
    public const int MaxRuns = 50;

    /// <summary>The value of the column "worker" in a point that describes the whole cluster. It sorts before all names.</summary>
    internal const string WholeCluster = "";

    /// <summary>The shortest time that a merged point covers, in milliseconds.</summary>
    private const long MinPointWidth = 1000;

    /// <summary>The cluster's columns in the table "point", each with the SQL function that merges its values.</summary>
    private static readonly (string Column, string Aggregate)[] ClusterFigures =
    [
        ("running", "MIN"), ("loss", "AVG"), ("consensus", "AVG"), ("spread", "MAX"), ("steps", "AVG"),
        ("samples", "AVG"), ("bytes", "AVG"), ("averaged", "SUM"), ("failed", "SUM"),
    ];

    private static readonly string Aggregates = string.Join(", ", ClusterFigures.Select(figure => $"{figure.Aggregate}({figure.Column})"));

    /// <summary>The names of the cluster's columns, in the order in which <see cref="MergedPoints"/> returns them.</summary>
    internal static readonly string[] ClusterColumns = [.. ClusterFigures.Select(figure => figure.Column)];

    /// <summary>The query for the points of the run $0. It returns one row per worker and interval of $1 milliseconds.</summary>
    internal static readonly string MergedPoints =
        $"SELECT time / $1 * $1 AS time, worker, {Aggregates}, MAX(clock) FROM point WHERE run = $0 GROUP BY 1, 2";

    private readonly SqliteConnection _connection;
    private readonly FileStream _lockFile;
    private int _updatesSinceMerge;

    private HistoryStore(SqliteConnection connection, FileStream lockFile)
    {
        _connection = connection;
        _lockFile = lockFile;
    }

    /// <summary>Opens the file, or creates it and its folder.</summary>
    /// <exception cref="LaunchException">The file cannot be written, is not a run database, or is used by another dashboard.</exception>
    public static HistoryStore Open(string path)
    {
        FileStream? lockFile = null;
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(path))!);
            // Never delete the lock file: another process could hold a lock on the deleted file.
            lockFile = new FileStream($"{path}.lock", FileMode.OpenOrCreate, FileAccess.Write, FileShare.None);
            return new HistoryStore(HistoryDatabase.Open(path, create: true), lockFile);
        }
        catch (IOException e) when (lockFile is null && File.Exists($"{path}.lock"))
        {
            throw new LaunchException($"Another dashboard is using {path}. Open its page, or choose another file with --data.", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write {path}: {e.Message.TrimEnd('.')}. Choose another file with --data.", e);
        }
        catch
        {
            lockFile?.Dispose();
            throw;
        }
    }

    /// <summary>Returns the last run and the incarnations of its workers, to continue it; null if there is no run.</summary>
    public (StoredRun Run, Dictionary<string, ulong> Incarnations)? Last()
    {
        if (HistoryReader.Runs(_connection) is not [var run, ..]) return null;
        // A worker that has never answered still has the incarnation 0 that Begin gave it.
        const string query = "SELECT name, incarnation FROM worker WHERE run = $0 AND incarnation <> 0";
        List<(string, ulong)> incarnations = _connection.Rows(query, row => (row.GetString(0), (ulong)row.GetInt64(1)), run.Id);
        return (run, incarnations.ToDictionary(StringComparer.Ordinal));
    }

    /// <summary>Starts a new run, and returns its number.</summary>
    public long Begin(string title, IEnumerable<string> workers, DateTimeOffset now)
    {
        using SqliteTransaction transaction = _connection.BeginTransaction();
        _connection.Run("INSERT INTO run (title, started, ended) VALUES ($0, $1, $1)", title, now.ToUnixTimeMilliseconds());
        long run = _connection.Number("SELECT last_insert_rowid()");
        foreach (string worker in workers) _connection.Run("INSERT INTO worker VALUES ($0, $1, 0)", run, worker);
        _connection.Run(
            "DELETE FROM run WHERE id IN (SELECT id FROM run WHERE title = $0 ORDER BY id DESC LIMIT -1 OFFSET $1)", title, MaxRuns);
        transaction.Commit();
        return run;
    }

    /// <summary>Adds updates to a run: all, or none if it throws.</summary>
    /// <exception cref="SqliteException">The disk is full, or another program locks the file.</exception>
    public void Write(long run, IEnumerable<PageUpdate> updates)
    {
        using SqliteTransaction transaction = _connection.BeginTransaction();
        foreach (PageUpdate update in updates)
        {
            WritePoint(run, update);
            WriteEdges(run, update);
            WriteEvents(run, update);

            _updatesSinceMerge++;
            if (_updatesSinceMerge >= MaxPoints) Merge(run);
        }

        _connection.Run(
            "DELETE FROM event WHERE run = $0 AND id <= (SELECT id FROM event WHERE run = $0 ORDER BY id DESC LIMIT 1 OFFSET $1)",
            run, MaxEvents);
        transaction.Commit();
    }

    public void Dispose()
    {
        _connection.Dispose();
        _lockFile.Dispose();
    }

    /// <summary>
    /// Returns how many milliseconds each point must cover for the run to fit into the given number of points. The width
    /// grows by doubling, so that a point from an earlier merge never straddles two new ones.
    /// </summary>
    internal static long WidthOfPoints(SqliteConnection connection, long run, int maxPoints)
    {
        long duration = connection.Number("SELECT MAX(time) FROM point WHERE run = $0", run);
        long width = MinPointWidth;
        while (duration / width >= maxPoints) width *= 2;
        return width;
    }

    private void WritePoint(long run, PageUpdate update)
    {
        long at = update.View.At.ToUnixTimeMilliseconds();
        ClusterPoint cluster = update.Cluster;

        // A dashboard may stay open for days after a run. One point without running workers is enough.
        const string lastRunningQuery = "SELECT running FROM point WHERE run = $0 AND worker = $1 ORDER BY time DESC LIMIT 1";
        if (cluster.Running == 0 && _connection.Number(lastRunningQuery, run, WholeCluster) == 0) return;
        if (cluster.Running > 0) _connection.Run("UPDATE run SET ended = $1 WHERE id = $0", run, at);

        long started = _connection.Number("SELECT started FROM run WHERE id = $0", run);
        long time = Math.Max(0, at - started);
        _connection.Run(
            """
            INSERT OR REPLACE INTO point (run, time, worker, running, loss, consensus, spread, steps, samples, bytes, averaged, failed)
            VALUES ($0, $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)
            """,
            run, time, WholeCluster, cluster.Running, cluster.Loss, cluster.Consensus, cluster.Spread,
            cluster.Steps, cluster.Samples, cluster.Bytes, cluster.Averaged, cluster.Failed);

        foreach (WorkerView worker in update.View.Running)
        {
            string name = worker.Endpoint.Name;
            WorkerStatus status = worker.Status!;
            _connection.Run(
                "INSERT OR REPLACE INTO point (run, time, worker, loss, clock) VALUES ($0, $1, $2, $3, $4)",
                run, time, name, status.Loss, status.Clock);
            _connection.Run(
                "INSERT INTO worker VALUES ($0, $1, $2) ON CONFLICT DO UPDATE SET incarnation = excluded.incarnation",
                run, name, (long)status.Incarnation);
        }
    }

    private void WriteEdges(long run, PageUpdate update)
    {
        foreach (IGrouping<(string From, string To), Exchange> pair in
            update.Exchanges.GroupBy(exchange => (exchange.From, exchange.To)))
        {
            int averaged = pair.Count(exchange => exchange.Ok);
            _connection.Run(
                """
                INSERT INTO edge VALUES ($0, $1, $2, $3, $4)
                ON CONFLICT DO UPDATE SET averaged = averaged + excluded.averaged, failed = failed + excluded.failed
                """,
                run, pair.Key.From, pair.Key.To, averaged, pair.Count() - averaged);
        }
    }

    private void WriteEvents(long run, PageUpdate update)
    {
        foreach (ClusterEvent change in update.Events)
        {
            _connection.Run(
                "INSERT INTO event (run, at, worker, kind, text) VALUES ($0, $1, $2, $3, $4)",
                run, change.At.ToUnixTimeMilliseconds(), change.Worker, (int)change.Kind, change.Text);
        }
    }

    private void Merge(long run)
    {
        _connection.Run(
            $"""
            CREATE TEMP TABLE merged AS {MergedPoints};
            DELETE FROM point WHERE run = $0;
            INSERT INTO point (run, time, worker, {string.Join(", ", ClusterColumns)}, clock) SELECT $0, * FROM merged;
            DROP TABLE merged;
            """,
            run, WidthOfPoints(_connection, run, MaxPoints));
        _updatesSinceMerge = 0;
    }
}
