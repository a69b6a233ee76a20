using System.Globalization;
using System.Net;
using Dpwa.Configuration;

namespace Dpwa.Discovery;

/// <summary>
/// A folder in which each worker has a file. The file name contains the worker's name and address, so listing the
/// folder is enough.
/// </summary>
/// <remarks>
/// A file is named <c>name@host@port</c>. <see cref="DiscoveryWatch"/> calls <see cref="Join"/> in each round, which touches
/// the file as a sign of life. A worker that crashes leaves its file behind, so the others delete files that are older than
/// <see cref="Lifetime"/>.
/// </remarks>
internal class FolderDiscovery(string path)
{
    private const char Separator = '@';

    /// <summary>
    /// The age, measured against this worker's own file, at which a file is assumed to belong to a failed worker. Workers
    /// touch their files at least every <see cref="DiscoveryWatch.MaxInterval"/>, and a network file system may add the
    /// same delay again.
    /// </summary>
    public static readonly TimeSpan Lifetime = 2 * DiscoveryWatch.MaxInterval;

    /// <summary>The path of this worker's file; null before it has joined, and in a tool that only reads the list.</summary>
    private string? _own;

    /// <summary>Checks that workers can meet in this folder, and reserves a name there until its worker leaves.</summary>
    /// <exception cref="DpwaConfigurationException">The folder cannot be written to, or a running worker has the name.</exception>
    public static void Reserve(string path, string name)
    {
        const int attempts = 3;
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                Directory.CreateDirectory(path);
                NameReservation.Take(path, name);
                return;
            }
            catch (IOException) when (attempt < attempts && !File.Exists(path))
            {
                // The last worker of another run may have removed the empty folder.
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw ErrorList.Fatal(
                    default,
                    $"cannot write to the discovery folder {path}: {e.Message} Start all workers in a shared, writable folder, or set one "
                        + "with 'discovery' in dpwa.yaml");
            }
        }
    }

    /// <summary>Takes ownership of the reservation made by <see cref="Reserve"/>. Returns null if there is none.</summary>
    public NameReservation? UseName(string name) => NameReservation.Use(path, name);

    /// <summary>Returns the workers that are alive. Tests override it to simulate a file server that fails.</summary>
    /// <exception cref="IOException">The folder cannot be read.</exception>
    public virtual WorkerAddress[] Read()
    {
        WorkerFile[] files = [.. Files("*")];

        // This machine's clock may differ from the file server's, so compare with the time of a file.
        DateTime now = _own is null ? files.Select(file => file.Time).DefaultIfEmpty().Max() : File.GetLastWriteTimeUtc(_own);
        WorkerFile[] fresh = Array.FindAll(files, file => now - file.Time < Lifetime);
        WorkerAddress[] alive = [.. fresh.GroupBy(file => file.Worker.Name).Select(same => same.MaxBy(file => file.Time).Worker)];
        if (_own is not null)
        {
            foreach (WorkerFile expired in files.Except(fresh))
                RemoveFailed(expired.Worker, alive, now);
        }

        return alive;
    }

    /// <summary>Publishes a worker's address, or renews it. Returns a problem for the user, or null.</summary>
    public string? Join(WorkerAddress self)
    {
        Directory.CreateDirectory(path);
        bool wasRemoved = _own is not null && !File.Exists(_own);
        _own = FileOf(self);

        // Not empty, because some network file systems do not update the time of an empty file that stays empty.
        File.WriteAllText(_own, "\n");

        // Before a restart, this worker may have had another address.
        WorkerAddress[] others = [.. Files($"{Uri.EscapeDataString(self.Name)}{Separator}*")
            .Select(file => file.Worker).Where(worker => worker.Address != self.Address)];
        foreach (WorkerAddress other in others)
            File.Delete(FileOf(other));

        if (!wasRemoved || others.Length == 0)
            return null;

        // Another process has deleted this worker's file in the same way, so two processes are using the name.
        return $"another worker is also called {self.Name}, at {others[0].Address}. Give each worker a unique name, or each run "
            + "its own folder";
    }

    public void Leave(WorkerAddress self)
    {
        File.Delete(FileOf(self));
        if (Directory.Exists(path) && !Directory.EnumerateFileSystemEntries(path).Any())
            Directory.Delete(path);
    }

    private void RemoveFailed(WorkerAddress failed, WorkerAddress[] alive, DateTime now)
    {
        File.Delete(FileOf(failed));

        // A file server may keep the lock of a lost machine. A recent lock belongs to a restarted worker.
        string reservation = NameReservation.FileOf(path, failed.Name);
        if (now - File.GetLastWriteTimeUtc(reservation) >= Lifetime && alive.All(worker => worker.Name != failed.Name))
            File.Delete(reservation);
    }

    private IEnumerable<WorkerFile> Files(string pattern)
    {
        if (!Directory.Exists(path))
            yield break;
        foreach (FileInfo file in new DirectoryInfo(path).EnumerateFiles(pattern))
        {
            string[] parts = [.. file.Name.Split(Separator).Select(Uri.UnescapeDataString)];
            if (Parse(parts) is { } worker)
                yield return new(worker, file.LastWriteTimeUtc);
        }
    }

    /// <summary>Returns the worker with this name, host and port, or null if one of them is invalid.</summary>
    private static WorkerAddress? Parse(string[] parts)
    {
        if (parts is not [var name, var host, var digits])
            return null;
        if (TextRules.Name(name) is not null || TextRules.Host(host) is not null)
            return null;
        if (!int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int port))
            return null;
        return port is > 0 and <= IPEndPoint.MaxPort ? new(name, host, port) : null;
    }

    private string FileOf(WorkerAddress worker) =>
        Path.Combine(path, string.Join(Separator, Uri.EscapeDataString(worker.Name), Uri.EscapeDataString(worker.Host), worker.Port));

    /// <summary>The file of a worker, with the time at which it was last touched.</summary>
    private readonly record struct WorkerFile(WorkerAddress Worker, DateTime Time);
}
