using System.Security.Cryptography;

namespace Dpwa.Cli.Dashboard;

/// <summary>A file of the page, which is embedded in this assembly.</summary>
internal sealed record PageFile(string Path, byte[] Content)
{
    private const string Prefix = "page/";

    /// <summary>The files by path, such as <c>js/main.js</c>.</summary>
    public static IReadOnlyDictionary<string, PageFile> All { get; } = typeof(PageFile).Assembly.GetManifestResourceNames()
        .Where(name => name.StartsWith(Prefix, StringComparison.Ordinal))
        .Select(Read)
        .ToDictionary(file => file.Path, StringComparer.Ordinal);

    public string Type { get; } = System.IO.Path.GetExtension(Path) switch
    {
        ".html" => "text/html; charset=utf-8",
        ".css" => "text/css; charset=utf-8",
        ".js" => "text/javascript; charset=utf-8",
        ".svg" => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };

    /// <summary>The entity tag, with which browsers avoid downloading the file again.</summary>
    public string Tag { get; } = $"\"{Convert.ToHexString(SHA256.HashData(Content).AsSpan(0, 12))}\"";

    private static PageFile Read(string name)
    {
        using Stream stream = typeof(PageFile).Assembly.GetManifestResourceStream(name)!;
        byte[] content = new byte[stream.Length];
        stream.ReadExactly(content);
        return new(name[Prefix.Length..], content);
    }
}
