using Dpwa.Discovery;
using Dpwa.Storage;

namespace Dpwa.Configuration.Launchers;

/// <summary>
/// A file with the configuration of a run that a launcher has started. <c>dpwa status</c> and similar commands need it
/// to find the workers.
/// </summary>
internal sealed class PublishedConfig(StateStore store, string name, string? discoveryFolder) : IDisposable
{
    /// <summary>
    /// The name of the folder for the run's shared files, inside the folder where the run was started.
    /// </summary>
    public const string Folder = ".dpwa";

    /// <summary>Writes the file. Training does not need it, so a full or read-only disk is not an error.</summary>
    /// <returns>The file, which is deleted on disposal; null if it could not be written.</returns>
    public static PublishedConfig? TryWrite(string? path, DpwaOptions options)
    {
        if (path is null)
            return null;
        var store = new StateStore(Path.GetDirectoryName(path)!);
        string name = Path.GetFileName(path);

        // If the workers find each other at run time, the first one writes the file. The others would write the same.
        if (ListsWorkers(options) || !store.Has(name))
            store.TryWrite(name, Format(options));
        return store.Has(name) ? new(store, name, options.Discovery?.Folder) : null;
    }

    /// <summary>Returns the options as YAML with absolute paths, for a file in another folder.</summary>
    public static string Format(DpwaOptions options)
    {
        DpwaOptions published = options with
        {
            Workers = ListsWorkers(options) ? [.. options.Workers.Where(worker => worker.Port > 0)] : [],
        };
        if (options.Discovery is { Folder: { } folder } discovery)
            published = published with { Discovery = discovery with { Folder = Path.GetFullPath(folder) } };
        if (options.ClusterKey is { File: { } keyFile })
            published = published with { ClusterKey = new(FullPath(keyFile)) };
        if (options.Tls is { } tls)
            published = published with { Tls = new(FullPath(tls.Authority), FullPath(tls.Certificate), FullPath(tls.Key)) };
        return Settings.Write(published);

        string FullPath(string file) => Path.GetFullPath(options.Locate(file));
    }

    /// <summary>Returns the path of the newest run's file in a folder, or null if no run is left or the file is invalid.</summary>
    public static string? Newest(string folder)
    {
        try
        {
            var runs = new StateStore(Path.Combine(folder, Folder));
            return runs.Entries.Reverse().Select(runs.PathOf)
                .FirstOrDefault(file => Path.GetExtension(file) == ".yaml" && !IsOver(new(file)));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or DpwaConfigurationException)
        {
            return null;
        }
    }

    /// <summary>Deletes the file, unless other workers are still running.</summary>
    public void Dispose()
    {
        // A leftover file is harmless, because Newest prefers the next run's file.
        if (!Directory.Exists(discoveryFolder))
            store.Delete(name);
    }

    /// <summary>Returns false if tools get the current workers from a discovery folder, and not from the file.</summary>
    private static bool ListsWorkers(DpwaOptions options) => options.Discovery is null or { Gossip: not null };

    /// <summary>Returns true if the workers were killed: those that meet in a folder update their files there while they run.</summary>
    private static bool IsOver(FileInfo run)
    {
        if (DpwaOptions.Load(run.FullName).Discovery is not { Folder: { } folder })
            return false;
        FileInfo[] workers = Directory.Exists(folder) ? new DirectoryInfo(folder).GetFiles() : [];
        return workers.Append(run).Max(file => file.LastWriteTimeUtc)
            < TimeProvider.System.GetUtcNow().UtcDateTime - FolderDiscovery.Lifetime;
    }
}
