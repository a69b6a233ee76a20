using Microsoft.Data.Sqlite;

namespace Dpwa.Cli.Dashboard;

/// <summary>The SQLite file with the runs: its tables, and short ways to use them.</summary>
internal static class HistoryDatabase
{
    /// <summary>The version of the tables. It is stored in SQLite's <c>user_version</c>, which is 0 in a new file.</summary>
    private const int SchemaVersion = 3;

    /// <summary>SQLite's error code <c>SQLITE_NOTADB</c>.</summary>
    private const int NotADatabase = 26;

    // A row of "point" has the figures of one worker at one time, or, if "worker" is empty, those of the whole cluster.
    private const string Tables =
        """
        CREATE TABLE run (id INTEGER PRIMARY KEY, title TEXT NOT NULL, started INTEGER NOT NULL, ended INTEGER NOT NULL);
        CREATE TABLE worker (run INTEGER NOT NULL REFERENCES run ON DELETE CASCADE, name TEXT NOT NULL, incarnation INTEGER NOT NULL,
            UNIQUE (run, name));
        CREATE TABLE edge (run INTEGER NOT NULL REFERENCES run ON DELETE CASCADE, source TEXT NOT NULL, target TEXT NOT NULL,
            averaged INTEGER NOT NULL, failed INTEGER NOT NULL, PRIMARY KEY (run, source, target)) WITHOUT ROWID;
        CREATE TABLE point (run INTEGER NOT NULL REFERENCES run ON DELETE CASCADE, time INTEGER NOT NULL, worker TEXT NOT NULL,
            running INTEGER, loss REAL, clock REAL, consensus REAL, spread REAL, steps REAL, samples REAL, bytes REAL,
            averaged INTEGER, failed INTEGER, PRIMARY KEY (run, time, worker)) WITHOUT ROWID;
        CREATE TABLE event (id INTEGER PRIMARY KEY, run INTEGER NOT NULL REFERENCES run ON DELETE CASCADE, at INTEGER NOT NULL,
            worker TEXT NOT NULL, kind INTEGER NOT NULL, text TEXT NOT NULL);
        CREATE INDEX event_of_run ON event (run, id);
        """;

    /// <summary>Opens the file, and creates the tables if necessary.</summary>
    /// <exception cref="LaunchException">The file belongs to another program, or cannot be read or written.</exception>
    public static SqliteConnection Open(string path, bool create)
    {
        if (!create && !File.Exists(path))
            throw new LaunchException($"There are no stored runs: {path} has been deleted. Restart 'dpwa dashboard' to create it again.");

        var settings = new SqliteConnectionStringBuilder
        {
            DataSource = path,
            Mode = create ? SqliteOpenMode.ReadWriteCreate : SqliteOpenMode.ReadWrite,
            ForeignKeys = true,
            Pooling = false,
            // If another program locks the file, the page continues without storing.
            DefaultTimeout = 2,
        };
        var connection = new SqliteConnection(settings.ToString());
        try
        {
            connection.Open();
            if (connection.Number("PRAGMA user_version") != SchemaVersion) CreateTables(connection, path);
            // Readers do not wait for the writer, and the writer does not wait for the disk. A power failure may lose the
            // last seconds.
            connection.Run("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;");
            return connection;
        }
        catch (Exception e)
        {
            connection.Dispose();
            if (e is not SqliteException failure) throw;
            if (failure.SqliteErrorCode == NotADatabase) throw NotARunDatabase(path);
            throw new LaunchException($"Cannot use {path}: {Reason(failure)}. Choose another file with --data.", e);
        }
    }

    /// <summary>Returns SQLite's message without the error number.</summary>
    public static string Reason(SqliteException e) => e.Message.Split('\'') is [_, var reason, ..] ? reason : e.Message.TrimEnd('.');

    /// <summary>Runs a statement with the parameters $0, $1, ….</summary>
    public static void Run(this SqliteConnection connection, string sql, params ReadOnlySpan<object?> values)
    {
        using SqliteCommand command = Command(connection, sql, values);
        command.ExecuteNonQuery();
    }

    /// <summary>Returns the first value of a query; 0 if there is no row or the value is NULL.</summary>
    public static long Number(this SqliteConnection connection, string sql, params ReadOnlySpan<object?> values) =>
        connection.Rows(sql, row => row.IsDBNull(0) ? 0 : row.GetInt64(0), values).FirstOrDefault();

    public static List<T> Rows<T>(
        this SqliteConnection connection, string sql, Func<SqliteDataReader, T> read, params ReadOnlySpan<object?> values)
    {
        using SqliteCommand command = Command(connection, sql, values);
        using SqliteDataReader reader = command.ExecuteReader();
        var rows = new List<T>();
        while (reader.Read()) rows.Add(read(reader));
        return rows;
    }

    private static void CreateTables(SqliteConnection connection, string path)
    {
        // If two processes do this, the second one waits here and finds the tables.
        using SqliteTransaction transaction = connection.BeginTransaction();
        switch (connection.Number("PRAGMA user_version"))
        {
            case 0 when connection.Number("SELECT COUNT(*) FROM sqlite_master") == 0: connection.Run(Tables); break;
            case 0: throw NotARunDatabase(path);
            case SchemaVersion: return;
            default:
                throw new LaunchException(
                    $"{path} was written by another version of dpwa. Use that version, or choose another file with --data.");
        }

        connection.Run($"PRAGMA user_version = {SchemaVersion}");
        transaction.Commit();
    }

    private static LaunchException NotARunDatabase(string path) =>
        new($"{path} does not contain runs of 'dpwa dashboard'. Choose another file with --data.");

    private static SqliteCommand Command(SqliteConnection connection, string sql, ReadOnlySpan<object?> values)
    {
        SqliteCommand command = connection.CreateCommand();
#pragma warning disable CA2100 // Statements are built only from constants.
        command.CommandText = sql;
#pragma warning restore CA2100
        // SQLite cannot store NaN, which can result from a worker's finite numbers.
        for (int i = 0; i < values.Length; i++)
            command.Parameters.AddWithValue($"${i}", values[i] is null or double.NaN ? DBNull.Value : values[i]);
        return command;
    }
}
