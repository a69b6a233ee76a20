namespace Dpwa.Configuration;

/// <summary>The working directory, which may have been deleted, such as a test's temporary one.</summary>
internal static class WorkingDirectory
{
    /// <summary>Its path; empty if it no longer exists.</summary>
    public static string OrEmpty
    {
        get
        {
            try
            {
                return Environment.CurrentDirectory;
            }
            catch (IOException)
            {
                return "";
            }
        }
    }
}
