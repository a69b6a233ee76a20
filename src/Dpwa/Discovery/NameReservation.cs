using System.Text;
using Dpwa.Configuration;
using Dpwa.Storage;

namespace Dpwa.Discovery;

/// <summary>
/// A lock on a worker name in a discovery folder, which keeps a second experiment out. It is a file lock, so the operating
/// system releases it when the process dies, and a restarted worker can take it immediately.
/// </summary>
internal sealed class NameReservation : IDisposable
{
    // Lock a byte beyond the text, because Windows does not allow reading a locked range.
    private const long LockedByte = 1 << 20;

    // The errors of Linux, macOS and Windows for a lock that another process holds.
    private static readonly int[] Locked = [11, 35, unchecked((int)0x80070021)];

    // POSIX locks belong to a process, and closing any handle of the file releases them. So each file is opened only once.
    private static readonly Dictionary<string, NameReservation> Held = new(StringComparer.Ordinal);
    private static readonly Lock Gate = new();

    private readonly string _path;
    private readonly FileStream _file;
    private bool _isInUse;

    private NameReservation(string path, FileStream file)
    {
        _path = path;
        _file = file;
    }

    /// <summary>Reserves a name for this process. A worker that fails before <see cref="Use"/> can try again.</summary>
    /// <exception cref="DpwaConfigurationException">A running worker has the name.</exception>
    /// <exception cref="IOException">The folder cannot be written to.</exception>
    public static void Take(string folder, string name)
    {
        string path = FileOf(folder, name);
        lock (Gate)
        {
            if (Held.TryGetValue(path, out NameReservation? own))
            {
                if (own._isInUse)
                    throw Taken(folder, name, "in this process");
                return;
            }

            Held[path] = new(path, TryLock(path) ?? throw Taken(folder, name, OwnerOf(path)));
        }
    }

    /// <summary>Hands a reserved name to a running worker, which disposes it. Returns null if the name is not reserved.</summary>
    public static NameReservation? Use(string folder, string name)
    {
        lock (Gate)
        {
            if (!Held.TryGetValue(FileOf(folder, name), out NameReservation? own) || own._isInUse)
                return null;
            own._isInUse = true;
            return own;
        }
    }

    /// <summary>Returns the path of the lock file for a name.</summary>
    public static string FileOf(string folder, string name) =>
        Path.GetFullPath(Path.Combine(folder, $".{Uri.EscapeDataString(name)}.lock"));

    public void Dispose()
    {
        lock (Gate)
        {
            // A leftover file is harmless without its lock.
            BestEffort.Delete(_path);

            Held.Remove(_path);
            _file.Dispose();
        }
    }

    /// <summary>Returns null if another process holds the lock.</summary>
    private static FileStream? TryLock(string path)
    {
        FileStream? file = null;
        try
        {
            // Unlike FileShare.None, a range lock is not inherited by forked data loaders, which may outlive a killed worker.
            // .NET has no range locks on macOS.
            FileShare share = OperatingSystem.IsMacOS() ? FileShare.None : FileShare.ReadWrite | FileShare.Delete;
            file = new(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, share, bufferSize: 0);
            LockRange(file);
            file.SetLength(0);
            file.Write(Encoding.UTF8.GetBytes($"in process {Environment.ProcessId} on {Environment.MachineName}"));
            return file;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            file?.Dispose();
            if (Locked.Contains(e.HResult))
                return null;
            throw;
        }
    }

    private static void LockRange(FileStream file)
    {
        try
        {
            if (!OperatingSystem.IsMacOS())
                file.Lock(LockedByte, 1);
        }
        catch (IOException e) when (!Locked.Contains(e.HResult))
        {
            // Some network file systems have no locks. FolderDiscovery.Join still warns of two workers with one name.
        }
    }

    private static string OwnerOf(string path)
    {
        try
        {
            using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
            using var reader = new StreamReader(file);
            if (reader.ReadLine() is { Length: > 0 } owner)
                return owner;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The owner only adds a detail to the error.
        }

        return "in another process";
    }

    private static DpwaConfigurationException Taken(string folder, string name, string owner) => ErrorList.Fatal(
        default,
        $"a worker named {Words.Quote(name)} is already running {owner}, and uses the discovery folder {folder}. Two experiments that "
            + "share a folder would average each other's models. Give each experiment its own folder in 'discovery', or stop the other "
            + "worker");
}
