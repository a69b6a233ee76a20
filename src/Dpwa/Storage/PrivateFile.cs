using System.Runtime.InteropServices;
using System.Text;

namespace Dpwa.Storage;

/// <summary>A small file that only its owner can read, and that never changes once it exists.</summary>
internal static partial class PrivateFile
{
    private const UnixFileMode Owner = DurableFile.OwnerOnly | UnixFileMode.UserExecute;

    /// <summary>
    /// Creates the file unless it exists. If several processes do so at once, also on NFS, one of them wins, and nobody ever sees a part
    /// of the text.
    /// </summary>
    /// <exception cref="IOException">The file cannot be created, or its file system would let other users read it.</exception>
    /// <exception cref="UnauthorizedAccessException">The file must not be created.</exception>
    public static void CreateOnce(string path, string text)
    {
        string draft = $"{path}.{Guid.NewGuid():N}{DurableFile.Unfinished}";
        try
        {
            WriteDraft(draft, text);

            // Outside Windows, File.Move looks for the target and then renames, so it could replace a file that another process has read.
            // It remains for file systems without hard links.
            bool isLinked = !OperatingSystem.IsWindows() && Link(draft, path) == 0;
            if (!isLinked && !File.Exists(path))
                File.Move(draft, path, overwrite: false);
        }
        finally
        {
            BestEffort.Delete(draft);
        }
    }

    /// <summary>Returns true if another user may have placed an existing file, as in /tmp; otherwise, false.</summary>
    public static bool MayBePlanted(string path)
    {
        if (OperatingSystem.IsWindows() || !File.GetUnixFileMode(Path.GetDirectoryName(path)!).HasFlag(UnixFileMode.OtherWrite))
            return false;
        return !OperatingSystem.IsLinux() || !IsOwn(path);
    }

    private static void WriteDraft(string draft, string text)
    {
        // Sharing avoids a lock, which a forked child could keep.
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write, Share = FileShare.ReadWrite };
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = DurableFile.OwnerOnly;
        using var file = new FileStream(draft, options);
        if (!OperatingSystem.IsWindows() && (File.GetUnixFileMode(file.SafeFileHandle) & ~Owner) != UnixFileMode.None)
            throw new IOException("the file system ignores permissions");
        file.Write(Encoding.UTF8.GetBytes(text));
        file.Flush(flushToDisk: true);
    }

    /// <summary>Permissions do not tell this, because root can read the files of all users.</summary>
    private static bool IsOwn(string path)
    {
        const int workingDirectory = -100; // AT_FDCWD
        const int ofLinkItself = 0x100; // AT_SYMLINK_NOFOLLOW
        const uint owner = 0x8; // STATX_UID

        // The size of struct statx, and the offset of stx_uid in it.
        const int statusBytes = 256;
        const int ownerOffset = 20;
        byte[] status = new byte[statusBytes];
        return StatX(workingDirectory, path, ofLinkItself, owner, status) == 0
            && BitConverter.ToUInt32(status, ownerOffset) == GetEffectiveUser();
    }

    [LibraryImport("libc", EntryPoint = "link", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Link(string existing, string created);

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int StatX(int folder, string path, int flags, uint mask, [Out] byte[] result);

    [LibraryImport("libc", EntryPoint = "geteuid")]
    private static partial uint GetEffectiveUser();
}
