using System.Security.Cryptography;
using System.Text;

namespace Dpwa.Cli.Run;

/// <summary>
/// The private folder with the files that a run depends on: its record, its lock and its generated configuration. It is
/// outside the log directory, because users delete, move and fill that one while the run continues.
/// </summary>
internal sealed class RunState : IDisposable
{
    /// <summary>The age at which the folder of a killed run is deleted.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(30);

    private readonly FileStream _lock;

    private RunState(string folder, FileStream held) => (Folder, _lock) = (folder, held);

    public string Folder { get; }

    /// <summary>Gets the folder for this user's data; null if there is none.</summary>
    public static string? UserData =>
        Environment.GetFolderPath(Environment.SpecialFolder.LocalApplicationData, Environment.SpecialFolderOption.DoNotVerify)
            is { Length: > 0 } data
            ? Path.Combine(data, "dpwa")
            : null;

    // Machines may share a home folder.
    private static string? Root => UserData is { } data ? Path.Combine(data, "runs", Environment.MachineName) : null;

    /// <summary>Returns the folder for the run with this log directory; null if the user has no folder for data.</summary>
    public static string? FolderOf(string logs)
    {
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(Path.TrimEndingDirectorySeparator(Path.GetFullPath(logs))));
        return Root is { } root ? Path.Combine(root, Convert.ToHexStringLower(hash, 0, 8)) : null;
    }

    /// <summary>Returns the folders of this user's runs on this machine, including killed ones.</summary>
    public static string[] All() => Directory.Exists(Root) ? Directory.GetDirectories(Root) : [];

    /// <summary>Locks the folder of a log directory, or a temporary one if the user's data cannot be written.</summary>
    /// <returns>The folder; null if none can be written.</returns>
    /// <exception cref="IOException">Another run holds the lock.</exception>
    public static RunState? Claim(string logs) =>
        TryClaim(() => FolderOf(logs)) ?? TryClaim(() => Directory.CreateTempSubdirectory("dpwa-run-").FullName);

    /// <summary>Locks a folder. The system unlocks it when this process ends, even if it is killed.</summary>
    public static FileStream Lock(string folder) => new(
        Path.Combine(folder, "run.lock"), FileMode.OpenOrCreate, FileAccess.Write, FileShare.None,
        bufferSize: 1, FileOptions.DeleteOnClose);

    /// <summary>Returns true for the error of Linux, macOS or Windows for a file that another process has locked.</summary>
    public static bool IsLocked(Exception error) => error is IOException { HResult: 11 or 35 or unchecked((int)0x80070020) };

    /// <summary>Deletes the folders of runs that were killed long ago.</summary>
    public static void DeleteOld()
    {
        DateTime limit = TimeProvider.System.GetUtcNow().UtcDateTime - Lifetime;
        foreach (string folder in All().Where(folder => Directory.GetLastWriteTimeUtc(folder) < limit))
        {
            if (RunRecord.ReadFile(folder) is not { IsOver: false }) Directory.Delete(folder, recursive: true);
        }
    }

    /// <summary>Unlocks the folder, and deletes it if it is empty.</summary>
    public void Dispose()
    {
        _lock.Dispose();
        BestEffort.Run(() => Directory.Delete(Folder));
    }

    private static RunState? TryClaim(Func<string?> findFolder)
    {
        FileStream? held = null;
        try
        {
            if (findFolder() is not { } folder) return null;
            TextFile.CreateSecretFolder(folder);
            held = Lock(folder);
            // A full disk often has room for an empty file.
            held.WriteByte((byte)'\n');
            return new(folder, held);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException && !IsLocked(e))
        {
            held?.Dispose();
            return null;
        }
    }
}
