namespace Dpwa.Configuration;

/// <summary>The file that applies if the user names none.</summary>
internal static class ConfigurationFile
{
    /// <summary>The name that the documentation and messages use.</summary>
    public const string Name = "dpwa.yaml";

    private static readonly string[] Names = [Name, "dpwa.yml"];

    public static bool IsDefault(string path) => Names.Contains(path);

    /// <summary>Returns the path of the file in a folder, or null if it has none.</summary>
    /// <param name="folder">The folder; empty for the working directory.</param>
    /// <exception cref="DpwaConfigurationException">The folder has a file of each name.</exception>
    public static string? Find(string folder = "")
    {
        string[] found = [.. Names.Select(name => Path.Combine(folder, name)).Where(File.Exists)];
        if (found is [var first, var second])
            throw ErrorList.Fatal(new(first, 0, 0), $"there is also {second}; move all settings into one of the two, and delete the other");
        return found.FirstOrDefault();
    }
}
