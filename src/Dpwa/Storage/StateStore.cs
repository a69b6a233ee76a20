using System.IO.Hashing;
using System.Text;

namespace Dpwa.Storage;

/// <summary>
/// The state of runs on disk, for launchers, workers and relays: a tree of folders in which each entry is a file of UTF-8 text.
/// docs/internals/architecture.md lists all entries under "State on disk".
/// </summary>
/// <remarks>
/// An entry is replaced atomically, so readers need no lock, and a killed writer leaves the previous value. Of concurrent writers, one
/// wins. A process that updates what it has read must hold <see cref="TryLock"/>.
/// </remarks>
/// <param name="folder">The path of the folder, which the first write creates.</param>
internal sealed class StateStore(string folder)
{
    /// <summary>The state of this user's launchers on this machine; null without a home folder, which machines may share.</summary>
    public static StateStore? OfMachine => OfUser?.Child("machines").Child(Environment.MachineName);

    private static StateStore? OfUser =>
        Environment.GetFolderPath(Environment.SpecialFolder.LocalApplicationData, Environment.SpecialFolderOption.DoNotVerify)
            is { Length: > 0 } data
            ? new(Path.Combine(data, "dpwa"))
            : null;

    public string Folder => folder;

    /// <summary>The names of the entries, from the least to the most recently written one.</summary>
    public IEnumerable<string> Entries => List<FileInfo>().Where(name => Path.GetExtension(name) != DurableFile.Unfinished);

    /// <summary>The subfolders, from the least to the most recently changed one.</summary>
    public IEnumerable<StateStore> Children => List<DirectoryInfo>().Select(Child);

    /// <summary>Returns the state of a run that is valid on every machine; null without a home folder.</summary>
    public static StateStore? OfRun(string name) => OfUser?.Child("runs").Child(name);

    /// <summary>Returns a valid name of an entry or a subfolder for any text, such as a path.</summary>
    public static string Hash(string text) => $"{XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text)):x16}";

    /// <summary>Returns true for the errors of Linux, macOS and Windows when another process has locked a file.</summary>
    public static bool IsLocked(Exception error) => error.HResult is 11 or 35 or unchecked((int)0x80070020);

    public StateStore Child(string name) => new(PathOf(name));

    public string PathOf(string name) => Path.Combine(folder, name);

    public bool Has(string name) => File.Exists(PathOf(name));

    /// <summary>Returns the text of an entry; null if it is missing or cannot be read.</summary>
    public string? Read(string name)
    {
        string? text = null;
        if (Has(name))
            BestEffort.Run(() => text = File.ReadAllText(PathOf(name)));
        return text;
    }

    /// <summary>Writes an entry that the run depends on. It survives a power failure.</summary>
    /// <exception cref="IOException">The entry cannot be written.</exception>
    public void Write(string name, string text, bool isSecret = false)
    {
        try
        {
            Replace(name, text, isSecret ? DurableFile.OwnerOnly : null, flush: true);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw NotWritable(e);
        }
    }

    /// <summary>Writes an entry that the run can do without, and does not wait for the disk. Returns false if that fails.</summary>
    public bool TryWrite(string name, string text) => BestEffort.Run(() => Replace(name, text, mode: null, flush: false));

    /// <summary>Deletes an entry, if that is possible.</summary>
    public void Delete(string name) => BestEffort.Delete(PathOf(name));

    /// <summary>Deletes the folder with everything in it, if that is possible.</summary>
    public void DeleteAll() => BestEffort.Run(() => Directory.Delete(folder, recursive: true));

    /// <summary>
    /// Reserves the folder until the result is disposed or this process ends, even if it is killed. A folder that does not exist yet is
    /// created for its owner only.
    /// </summary>
    /// <returns>The lock; null if it is already held.</returns>
    /// <exception cref="IOException">The folder cannot be written.</exception>
    public IDisposable? TryLock()
    {
        FileStream? held = null;
        try
        {
            if (OperatingSystem.IsWindows())
                Directory.CreateDirectory(folder);
            else
                Directory.CreateDirectory(folder, DurableFile.OwnerOnly | UnixFileMode.UserExecute);
            held = new(
                PathOf("run.lock"), FileMode.OpenOrCreate, FileAccess.Write, FileShare.None, bufferSize: 1, FileOptions.DeleteOnClose);

            // A full disk often has room for an empty file.
            held.WriteByte((byte)'\n');
            return held;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            held?.Dispose();
            return IsLocked(e) ? null : throw NotWritable(e);
        }
    }

    private void Replace(string name, string text, UnixFileMode? mode, bool flush)
    {
        // An entry may have several writers. The draft of a killed one is small, and is deleted with its folder.
        using var file = new DurableFile(PathOf(name), mode, cleansUp: false);
        file.Stream.Write(Encoding.UTF8.GetBytes(text));
        file.Commit(flush);
    }

    private IEnumerable<string> List<T>()
        where T : FileSystemInfo
    {
        T[] found = [];
        BestEffort.Run(() => found = [.. new DirectoryInfo(folder).GetFileSystemInfos().OfType<T>().OrderBy(one => one.LastWriteTimeUtc)]);
        return found.Select(one => one.Name);
    }

    private IOException NotWritable(Exception cause) => new(
        $"Cannot store the state of the run in {folder}: {cause.Message.TrimEnd('.')}. Set XDG_DATA_HOME to a writable directory.", cause);
}
