using System.Text;
using Dpwa.Storage;

namespace Dpwa.Cli;

/// <summary>Writes text files completely or not at all.</summary>
internal static class TextFile
{
    /// <summary>Writes a file, and replaces an earlier one.</summary>
    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public static void Write(string path, string text)
    {
        try
        {
            using var file = new DurableFile(path);
            file.Stream.Write(Encoding.UTF8.GetBytes(text));
            file.Commit();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write {path}: {e.Message}", e);
        }
    }
}
