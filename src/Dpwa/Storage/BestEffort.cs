namespace Dpwa.Storage;

/// <summary>Runs file operations that a run does not depend on.</summary>
internal static class BestEffort
{
    /// <summary>Runs an operation. Returns false if it fails because a disk is full, read-only or missing.</summary>
    public static bool Run(Action operation)
    {
        try
        {
            operation();
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentOutOfRangeException)
        {
            // The last type is how .NET reports a file size limit.
            return false;
        }
    }

    /// <summary>Deletes a file that does no harm if it stays.</summary>
    public static void Delete(string path) => Run(() => File.Delete(path));
}
