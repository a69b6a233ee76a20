using Dpwa.Cli.Watch;
using Microsoft.Data.Sqlite;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Stores runs in a SQLite file that only one dashboard writes to. The points of a long run are merged from time to
/// time, so that a run of a month takes no more space than one of an hour.
/// </summary>
internal sealed class RunStore : IDisposable
{
    /// <summary>The number of points after they were merged. Until the next time, as many may be added.</summary>
    public const int MaxPoints = 1024;

    public const int MaxEvents = 2000;

    public const int MaxRuns = 50;

    /// <summary>Reads the points of the run $0, merged to one in $1 milliseconds.</summary>
    internal const string MergedPoints =
        """
        SELECT time / $1 * $1 AS time, worker, MIN(running), AVG(loss), AVG(consensus), MAX(spread), AVG(steps), AVG(samples),
            AVG(bytes), SUM(averaged), SUM(failed), MAX(clock) FROM point WHERE run = $0 GROUP BY 1, 2
        """;

    /// <summary>The columns of the table "point" that the cluster has, in the order of <see cref="MergedPoints"/>.</summary>
    internal static readonly string[] ClusterColumns =
        ["running", "loss", "consensus", "spread", "steps", "samples", "bytes", "averaged", "failed"];

    private static readonly string Columns = $"run, time, worker, {string.Join(", ", ClusterColumns)}, clock";

    private readonly SqliteConnection _connection;
    private readonly FileStream _lock;
    private int _sinceMerge;

    private RunStore(SqliteConnection connection, FileStream claimed)
    {
        _connection = connection;
        _lock = claimed;
    }

    /// <summary>Opens the file, or creates it and its folder.</summary>
    /// <exception cref="LaunchException">The file cannot be written, is not a run database, or is used by another dashboard.</exception>
    public static RunStore Open(string path)
    {
        FileStream? claimed = null;
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(path))!);
            // Never delete the lock file: another process could hold a lock on the deleted file.
            claimed = new FileStream($"{path}.lock", FileMode.OpenOrCreate, FileAccess.Write, FileShare.None);
            return new(RunDatabase.Open(path, create: true), claimed);
        }
        catch (IOException e) when (claimed is null && File.Exists($"{path}.lock"))
        {
            throw new LaunchException($"Another dashboard is using {path}. Open its page, or choose another file with --data.", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write {path}: {e.Message.TrimEnd('.')}. Choose another file with --data.", e);
        }
        catch
        {
            claimed?.Dispose();
            throw;
        }
    }

    /// <summary>Returns the last run and the incarnations of its workers, to continue it; null if there is no run.</summary>
    public (StoredRun Run, Dictionary<string, ulong> Incarnations)? Last()
    {
        if (RunReader.Runs(_connection) is not [var run, ..]) return null;
        const string all = "SELECT name, incarnation FROM worker WHERE run = $0 AND incarnation <> 0";
        return (run, _connection.Rows(all, row => (row.GetString(0), (ulong)row.GetInt64(1)), run.Id).ToDictionary(StringComparer.Ordinal));
    }

    /// <summary>Starts a new run, and returns its number.</summary>
    public long Begin(string title, IEnumerable<string> workers, DateTimeOffset now)
    {
        using SqliteTransaction all = _connection.BeginTransaction();
        _connection.Run("INSERT INTO run (title, started, ended) VALUES ($0, $1, $1)", title, now.ToUnixTimeMilliseconds());
        long run = _connection.Number("SELECT last_insert_rowid()");
        foreach (string worker in workers) _connection.Run("INSERT INTO worker VALUES ($0, $1, 0)", run, worker);
        _connection.Run("DELETE FROM run WHERE id <= $0", run - MaxRuns);
        all.Commit();
        return run;
    }

    /// <summary>Adds updates to a run: all, or none if it throws.</summary>
    /// <exception cref="SqliteException">The disk is full, or another program locks the file.</exception>
    public void Write(long run, IEnumerable<RunUpdate> updates)
    {
        using SqliteTransaction all = _connection.BeginTransaction();
        foreach (RunUpdate update in updates)
        {
            WritePoint(run, update);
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

            foreach (ClusterEvent what in update.Events)
            {
                _connection.Run(
                    "INSERT INTO event (run, at, worker, kind, text) VALUES ($0, $1, $2, $3, $4)",
                    run, what.At.ToUnixTimeMilliseconds(), what.Worker, (int)what.Kind, what.Text);
            }

            _sinceMerge++;
            if (_sinceMerge >= MaxPoints) Merge(run);
        }

        _connection.Run(
            "DELETE FROM event WHERE run = $0 AND id <= (SELECT id FROM event WHERE run = $0 ORDER BY id DESC LIMIT 1 OFFSET $1)",
            run, MaxEvents);
        all.Commit();
    }

    public void Dispose()
    {
        _connection.Dispose();
        _lock.Dispose();
    }

    /// <summary>
    /// Returns the milliseconds that a point covers if there are at most so many. It doubles when the run gets too long,
    /// so that merged points can be merged again.
    /// </summary>
    internal static long WidthOfPoints(SqliteConnection connection, long run, int points)
    {
        long duration = connection.Number("SELECT MAX(time) FROM point WHERE run = $0", run);
        long width = 1000;
        while (duration / width >= points) width *= 2;
        return width;
    }

    private void WritePoint(long run, RunUpdate update)
    {
        long at = update.View.At.ToUnixTimeMilliseconds();
        ClusterPoint all = update.Cluster;
        // A dashboard may stay open for days after a run. One point without running workers is enough.
        const string last = "SELECT running FROM point WHERE run = $0 AND worker = '' ORDER BY time DESC LIMIT 1";
        if (all.Running == 0 && _connection.Number(last, run) == 0) return;
        if (all.Running > 0) _connection.Run("UPDATE run SET ended = $1 WHERE id = $0", run, at);
        long time = Math.Max(0, at - _connection.Number("SELECT started FROM run WHERE id = $0", run));
        _connection.Run(
            $"INSERT OR REPLACE INTO point ({Columns}) VALUES ($0, $1, '', $2, $3, $4, $5, $6, $7, $8, $9, $10, NULL)",
            run, time, all.Running, all.Loss, all.Consensus, all.Spread, all.Steps, all.Samples, all.Bytes, all.Averaged, all.Failed);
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

    private void Merge(long run)
    {
        _connection.Run(
            $"""
            CREATE TEMP TABLE merged AS {MergedPoints};
            DELETE FROM point WHERE run = $0;
            INSERT INTO point ({Columns}) SELECT $0, * FROM merged;
            DROP TABLE merged;
            """,
            run, WidthOfPoints(_connection, run, MaxPoints));
        _sinceMerge = 0;
    }
}
