namespace Dpwa.Cli;

/// <summary>Runs file operations that a run does not depend on.</summary>
internal static class BestEffort
{
    /// <summary>Runs an operation, and ignores a full, read-only or missing disk.</summary>
    public static void Run(Action operation)
    {
        try
        {
            operation();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or LaunchException)
        {
            // The caller continues without the file.
        }
    }
}
