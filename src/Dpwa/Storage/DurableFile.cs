using System.Runtime.InteropServices;
using System.Text;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Storage;

/// <summary>
/// A file that is written completely or not at all, even if the process is killed or the power fails. It is written
/// under another name in the same folder, flushed to the disk and renamed. Then the folder is flushed too, because the
/// rename could be lost otherwise.
/// </summary>
internal sealed partial class DurableFile : IDisposable
{
    /// <summary>The extension of a file that is still being written, or whose writer was killed.</summary>
    public const string Unfinished = ".saving";

    public const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    private readonly string _path;
    private readonly string _folder;
    private readonly string _temporary;
    private readonly FileStream _file;

    /// <summary>Starts a file.</summary>
    /// <param name="path">The path of the file. A symbolic link stays, and the file that it names is written.</param>
    /// <param name="mode">The permissions; null for those of the earlier file, or the usual ones.</param>
    /// <param name="cleansUp">
    /// Whether to delete the unfinished files of killed processes. That can hit a concurrent writer just before its rename.
    /// </param>
    /// <exception cref="IOException">The file cannot be created.</exception>
    /// <exception cref="UnauthorizedAccessException">The file must not be created.</exception>
    public DurableFile(string path, UnixFileMode? mode = null, bool cleansUp = true)
    {
        _path = TargetOf(Path.GetFullPath(path));
        _folder = Path.GetDirectoryName(_path) ?? throw new IOException("the path is a folder, not a file");
        Directory.CreateDirectory(_folder);
        if (cleansUp)
            RemoveUnfinished(Path.GetFileName(_path));

        // A unique name, because two processes that save to the same path by mistake must not write into the same file.
        _temporary = $"{_path}.{Path.GetRandomFileName()}{Unfinished}";
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write, Share = FileShare.None };

        // Keep the permissions of an earlier file, so that nobody else can read the new one.
        if (!OperatingSystem.IsWindows() && (mode is not null || File.Exists(_path)))
            options.UnixCreateMode = mode ?? File.GetUnixFileMode(_path);
        _file = new FileStream(_temporary, options);
    }

    /// <summary>The stream to write to.</summary>
    public Stream Stream => _file;

    /// <summary>Whether the file has replaced an earlier one.</summary>
    public bool IsInPlace { get; private set; }

    /// <summary>Writes a file whose content is at hand, and replaces an earlier one.</summary>
    public static void Write(string path, ReadOnlySpan<byte> content)
    {
        using var file = new DurableFile(path);
        file.Stream.Write(content);
        file.Commit();
    }

    /// <summary>Completes the file and replaces an earlier one.</summary>
    /// <param name="flush">false if the file need not survive a power failure, which saves the wait for the disk.</param>
    public void Commit(bool flush = true)
    {
        _file.Flush(flushToDisk: flush);
        _file.Dispose();
        File.Move(_temporary, _path, overwrite: true);
        IsInPlace = true;
        if (!flush)
            return;

        // Some network file systems do not support fsync for folders, and persist renames themselves.
        const int invalid = 22;
        int error = Flush(_folder);
        if (error is not (0 or invalid))
            throw new IOException($"the folder cannot be flushed to the disk: {Marshal.GetPInvokeErrorMessage(error)}");
    }

    /// <summary>Flushes a file or folder to the disk, except on Windows. Returns the error number, or 0.</summary>
    public static int Flush(string path)
    {
        if (OperatingSystem.IsWindows())
            return 0;

        // .NET cannot open folders.
        using var file = new SafeFileHandle(Open(path, 0), ownsHandle: true);
        return file.IsInvalid || FSync(file) != 0 ? Marshal.GetLastPInvokeError() : 0;
    }

    /// <summary>Without a <see cref="Commit"/>, deletes the new file.</summary>
    public void Dispose()
    {
        if (IsInPlace)
            return;

        // Flushing the buffer may fail too. The handle is closed anyway.
        BestEffort.Run(_file.Dispose);

        // The disk may be gone. The first failure has been reported, and the next save deletes the file.
        BestEffort.Delete(_temporary);
    }

    /// <summary>Follows symbolic links, also to a file that does not exist yet. A rename would replace the link itself.</summary>
    private static string TargetOf(string path)
    {
        const int maxLinks = 40;
        for (int links = 0; new FileInfo(path).LinkTarget is { } target; links++)
        {
            if (links == maxLinks)
                throw new IOException("the path contains a symbolic link loop");
            path = WithRealFolder(Path.Combine(Path.GetDirectoryName(path)!, target));
        }

        return path;
    }

    /// <summary>Resolves the folder with realpath. .NET removes ".." textually, which is wrong after a symbolic link.</summary>
    private static string WithRealFolder(string path)
    {
        const int maxPathLength = 4096;
        byte[] real = new byte[maxPathLength];
        return OperatingSystem.IsWindows() || RealPath(Path.GetDirectoryName(path) ?? path, real) == 0
            ? Path.GetFullPath(path)
            : Path.Combine(Encoding.UTF8.GetString(real, 0, Array.IndexOf(real, (byte)0)), Path.GetFileName(path));
    }

    private void RemoveUnfinished(string name)
    {
        // Compare the length too: "w1.best.….saving" starts like a file of "w1".
        int length = name.Length + 1 + Path.GetRandomFileName().Length + Unfinished.Length;
        foreach (string left in Directory.EnumerateFiles(_folder, "*" + Unfinished))
        {
            if (Path.GetFileName(left) is not { } found || found.Length != length
                || !found.StartsWith(name + ".", StringComparison.Ordinal))
                continue;

            // A process that is still saving has locked the file; a killed one has not.
            BestEffort.Run(() =>
                new FileStream(left, FileMode.Open, FileAccess.Write, FileShare.None, bufferSize: 1, FileOptions.DeleteOnClose).Dispose());
        }
    }

    [LibraryImport("libc", EntryPoint = "open", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Open(string path, int flags);

    [LibraryImport("libc", EntryPoint = "realpath", StringMarshalling = StringMarshalling.Utf8)]
    private static partial nint RealPath(string path, [Out] byte[] resolved);

    [LibraryImport("libc", EntryPoint = "fsync", SetLastError = true)]
    private static partial int FSync(SafeFileHandle file);
}
