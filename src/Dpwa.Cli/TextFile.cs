using System.Text;
using Dpwa.Run.Checkpoints;

namespace Dpwa.Cli;

/// <summary>Writes text files completely or not at all.</summary>
internal static class TextFile
{
    public const UnixFileMode Secret = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>Creates a folder for secret files. Except on Windows, only its owner can open it.</summary>
    public static void CreateSecretFolder(string path)
    {
        if (OperatingSystem.IsWindows()) Directory.CreateDirectory(path);
        else Directory.CreateDirectory(path, Secret | UnixFileMode.UserExecute);
    }

    /// <summary>Writes a file, and replaces an earlier one.</summary>
    /// <param name="mode">The permissions; null for those of the earlier file, or the usual ones.</param>
    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public static void Write(string path, string text, UnixFileMode? mode = null)
    {
        try
        {
            using var file = new DurableFile(path, mode);
            file.Stream.Write(Encoding.UTF8.GetBytes(text));
            file.Commit();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write {path}: {e.Message}", e);
        }
    }
}
