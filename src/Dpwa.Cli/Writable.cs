using Dpwa.Storage;

namespace Dpwa.Cli;

internal static class Writable
{
    /// <summary>Checks that a file can be written, before the work that leads to it. Missing folders are created.</summary>
    /// <exception cref="LaunchException">It cannot.</exception>
    public static void Require(string path)
    {
        try
        {
            if (Directory.Exists(path) || Path.EndsInDirectorySeparator(path))
                throw new IOException("it is a folder");
            new DurableFile(path).Dispose();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot write '{path}': {e.Message.TrimEnd('.')}. Choose another path.", e);
        }
    }
}
