using System.Globalization;
using System.Net;
using Dpwa.Configuration;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cluster.Discovery;

/// <summary>A source of the current list of workers, for discovery.</summary>
internal interface IDiscovery
{
    /// <summary>Reads the list, without the thread pool.</summary>
    /// <exception cref="IOException">The list cannot be read or is invalid.</exception>
    Task<IReadOnlyList<WorkerAddress>> ReadAsync(CancellationToken ct);

    /// <summary>
    /// Publishes a worker's address. Called periodically, so that workers whose machine has failed can be detected.
    /// </summary>
    /// <returns>A problem for the user, or null.</returns>
    string? Join(WorkerAddress self) => null;

    /// <summary>Removes a worker that is shutting down.</summary>
    void Leave(WorkerAddress self)
    {
    }

    public static IDiscovery Of(DiscoveryOptions options) => options switch
    {
        // The program may move to another folder later.
        { Folder: { } folder } => new FolderDiscovery(Path.GetFullPath(folder)),
        _ => new DnsDiscovery(options.Dns!, options.Port),
    };

    /// <summary>Returns the worker with this name, host and port, or null if one of them is invalid.</summary>
    static WorkerAddress? Parse(string[] parts) =>
        parts is [var name, var host, var digits] && TextRules.Name(name) is null && TextRules.Host(host) is null
        && int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int port) && port is > 0 and <= IPEndPoint.MaxPort
            ? new(name, host, port)
            : null;
}

/// <summary>
/// A folder in which each worker has a file. The file name contains the worker's name and address, so listing the
/// folder is enough.
/// </summary>
internal sealed class FolderDiscovery(string path) : IDiscovery
{
    private const char Separator = '@';

    /// <summary>
    /// The age, measured against this worker's own file, at which a file is assumed to belong to a failed worker. Workers
    /// touch their files at least every <see cref="DiscoveryWatch.MaxInterval"/>, and a network file system may add the
    /// same delay again.
    /// </summary>
    public static readonly TimeSpan Lifetime = 2 * DiscoveryWatch.MaxInterval;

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

    public Task<IReadOnlyList<WorkerAddress>> ReadAsync(CancellationToken ct)
    {
        (WorkerAddress Worker, DateTime Time)[] files = [.. Files("*")];

        // This machine's clock may differ from the file server's, so compare with the time of a file.
        DateTime now = _own is null ? files.Select(file => file.Time).DefaultIfEmpty().Max() : File.GetLastWriteTimeUtc(_own);
        ILookup<bool, (WorkerAddress Worker, DateTime Time)> byState = files.ToLookup(file => now - file.Time < Lifetime);
        foreach ((WorkerAddress failed, _) in _own is null ? [] : byState[false])
        {
            File.Delete(FileOf(failed));

            // A file server may keep the lock of a lost machine. A recent lock belongs to a restarted worker.
            string reservation = NameReservation.FileOf(path, failed.Name);
            if (now - File.GetLastWriteTimeUtc(reservation) >= Lifetime && byState[true].All(file => file.Worker.Name != failed.Name))
                File.Delete(reservation);
        }

        IEnumerable<WorkerAddress> alive =
            byState[true].GroupBy(file => file.Worker.Name).Select(same => same.MaxBy(file => file.Time).Worker);
        return Task.FromResult<IReadOnlyList<WorkerAddress>>([.. alive]);
    }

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

        // Another process has deleted this worker's file in the same way, so two processes are using the name.
        return wasRemoved && others.Length > 0
            ? $"another worker is also called {self.Name}, at {others[0].Address}. Give each worker a unique name, or each run its own "
                + "folder"
            : null;
    }

    public void Leave(WorkerAddress self)
    {
        File.Delete(FileOf(self));
        if (Directory.Exists(path) && !Directory.EnumerateFileSystemEntries(path).Any())
            Directory.Delete(path);
    }

    private IEnumerable<(WorkerAddress Worker, DateTime Time)> Files(string pattern) =>
        from file in Directory.Exists(path) ? new DirectoryInfo(path).EnumerateFiles(pattern) : []
        let worker = IDiscovery.Parse([.. file.Name.Split(Separator).Select(Uri.UnescapeDataString)])
        where worker is not null
        select (worker!, file.LastWriteTimeUtc);

    private string FileOf(WorkerAddress worker) =>
        Path.Combine(path, string.Join(Separator, Uri.EscapeDataString(worker.Name), Uri.EscapeDataString(worker.Host), worker.Port));
}

/// <summary>
/// A host name that resolves to the addresses of all workers. DNS does not provide the workers' names, so each worker
/// is named after its address. If there are IPv4 and IPv6 addresses, only the IPv4 addresses count, as in
/// <see cref="OwnAddress"/>; otherwise, each worker would be listed twice.
/// </summary>
internal sealed class DnsDiscovery(string host, int port) : IDiscovery
{
    public Task<IReadOnlyList<WorkerAddress>> ReadAsync(CancellationToken ct) =>
        DedicatedThreads.RunAsync(() => Of(Dns.GetHostAddresses(host), port)).WaitAsync(ct);

    internal static IReadOnlyList<WorkerAddress> Of(IReadOnlyList<IPAddress> addresses, int port) =>
    [
        .. from address in addresses
           where address.AddressFamily == addresses.Min(other => other.AddressFamily)
           group address by address.ToString() into same
           select new WorkerAddress(same.Key, same.Key, port),
    ];
}
