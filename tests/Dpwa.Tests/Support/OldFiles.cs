using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Support;

/// <summary>The collection in <c>tests/compatibility</c>, which has a folder with the files of each release.</summary>
internal static class OldFiles
{
    /// <summary>The folder with files from before the schema, of which only the weights can be read.</summary>
    public const string BeforeSchema = "protocol-28";

    private static readonly string Root = Path.Combine(Repository.Root, "tests", "compatibility");

    public static TheoryData<string> Releases =>
        [.. new DirectoryInfo(Root).GetDirectories().Select(folder => folder.Name).Except([BeforeSchema]).Order(StringComparer.Ordinal)];

    public static string PathOf(string release, string file) => Path.Combine(Root, release, file);

    /// <summary>Adds a file of this version if <c>DPWA_ADD_RELEASE</c> names it. An existing file is never replaced.</summary>
    public static void AddIfAsked(string path)
    {
        if (Environment.GetEnvironmentVariable("DPWA_ADD_RELEASE") is not { Length: > 0 } release)
            return;
        Directory.CreateDirectory(Path.Combine(Root, release));
        File.Copy(path, PathOf(release, Path.GetFileName(path)), overwrite: false);
    }
}
