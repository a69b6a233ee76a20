namespace Dpwa.Configuration;

/// <summary>Removes files that do no harm if they stay.</summary>
internal static class LeftoverFile
{
    /// <summary>Deletes a file, if that is possible.</summary>
    public static void TryDelete(string path)
    {
        try
        {
            File.Delete(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The file only takes up space.
        }
    }
}
