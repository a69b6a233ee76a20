using System.Text;
using System.Text.RegularExpressions;

namespace Dpwa.Configuration;

/// <summary>Reads YAML into <see cref="DpwaOptions"/>, without reflection, so that it works with ahead-of-time compilation.</summary>
internal static partial class ConfigurationReader
{
    // Enough for ten thousand workers.
    private const int MaxLength = 1024 * 1024;

    /// <summary>These keys make <c>dpwa</c>, the original library's method, the default.</summary>
    private static readonly string[] KeysOfOriginal = ["interpolation", "constant", "clock", "loss", "divergence_threshold"];

    /// <param name="path">The file.</param>
    /// <param name="workers">The workers from a launcher's list; null to use those in the file.</param>
    /// <param name="prefersFile">true to use that list only if the file has none.</param>
    public static DpwaOptions Load(string path, IReadOnlyList<WorkerAddress>? workers = null, bool prefersFile = false)
    {
        ArgumentNullException.ThrowIfNull(path);
        DpwaOptions options = Parse(Text(path), path, workers, prefersFile);

        // All workers that read the file meet in the same folder, wherever they are started.
        return options.Discovery is { Folder: { } folder } discovery
            ? options with { Discovery = discovery with { Folder = Path.GetFullPath(options.Locate(folder)) } }
            : options;
    }

    /// <summary>Returns true if a file says who the workers are; false if it has only settings, or nothing.</summary>
    public static bool HasWorkers(string path) => Load(path, workers: [], prefersFile: true) is not { Workers: [], Discovery: null };

    public static DpwaOptions Parse(string yaml, string? file, IReadOnlyList<WorkerAddress>? workers = null, bool prefersFile = false)
    {
        ArgumentNullException.ThrowIfNull(yaml);
        var start = new SourceLocation(file, 1, 1);
        if (yaml.Length > MaxLength)
            throw ErrorList.Fatal(start, $"the configuration file is larger than {MaxLength / 1024} KiB; is this the right file?");

        // The parser would ignore everything after it.
        if (yaml.Contains('\0', StringComparison.Ordinal))
            throw ErrorList.Fatal(start, "this is not a text file: it contains a NUL character");

        var errors = new ErrorList();
        YamlValue document = YamlReader.Read(file, AnySpace().Replace(yaml.TrimStart('\uFEFF'), " "));
        var map = new YamlMap(document.Location, Entries(document, errors));
        if (workers is not null && !prefersFile)
            map.Entries.RemoveAll(entry => entry.Sets("workers"));
        if (workers is null && !map.Entries.Exists(entry => entry.HasValue && (entry.Sets("workers") || entry.Sets("discovery"))))
            errors.Add(map.Location, "workers is missing; list them as in 'workers: [{name: w1, host: 10.0.0.1, port: 23700}]'");

        DpwaOptions options = GossipMethods.Options(Method(document, map)) with { Source = file, Workers = workers ?? [] };
        options = Settings.Table.Read(options, map, "", errors);
        errors.ThrowIfAny();

        foreach ((string key, string message) in OptionsValidator.Conflicts(options))
        {
            YamlEntry? cause = map.Entries.Find(entry => entry.Sets(key));
            errors.Add((cause ?? map.Entries.Find(entry => entry.Sets("method")))?.Location ?? map.Location, message);
        }

        errors.ThrowIfAny();
        return options;
    }

    /// <summary>Returns the keys of both forms: a map, and the original's list of maps with one key each.</summary>
    private static List<YamlEntry> Entries(YamlValue document, ErrorList errors)
    {
        if (document is YamlMap map)
            return map.Entries;
        if (document is YamlScalar { Text: null })
            return [];
        if (document is not YamlList list)
        {
            throw ErrorList.Fatal(
                document.Location, $"write each setting as 'key: value', with a space after the colon, not as {document}");
        }

        List<YamlEntry> entries = [];
        foreach (YamlValue item in list.Items)
        {
            // The original silently ignores further keys of an item.
            if (item is YamlMap { Entries: [var entry] })
                entries.Add(entry);
            else
                errors.Add(item.Location, "each item of this list must have exactly one key; write '- ' before each key");
        }

        return entries;
    }

    /// <summary>Returns the method, whose settings apply unless the file has others.</summary>
    private static string Method(YamlValue document, YamlMap map)
    {
        if (map.Entries.Find(entry => entry.Sets("method"))?.Value is YamlScalar { Text: { } text }
            && GossipMethods.Names.FirstOrDefault(name => Words.AreSame(name, text)) is { } method)
            return method;
        bool isOriginal = document is YamlList || map.Entries.Exists(entry => KeysOfOriginal.Any(entry.Sets));
        return isOriginal ? GossipMethods.Pull : GossipMethods.Auto;
    }

    private static string Text(string path)
    {
        var location = new SourceLocation(path, 0, 0);
        if (Directory.Exists(path))
            throw ErrorList.Fatal(location, "this is a directory; pass the path of the configuration file in it");
        try
        {
            // Devices and pipes have no length, so read up to the limit.
            char[] text = new char[MaxLength + 1];
            using var file = new StreamReader(path, new UTF8Encoding(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true));
            return new(text, 0, file.ReadBlock(text));
        }
        catch (DecoderFallbackException)
        {
            throw ErrorList.Fatal(location, "the file is not valid UTF-8");
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            throw ErrorList.Fatal(location, $"the file does not exist (the full path is {Words.Quote(Path.GetFullPath(path))})");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            throw ErrorList.Fatal(location, $"the file cannot be read: {e.Message}");
        }
    }

    // Text from a web page or a chat has non-breaking spaces, which YAML takes for letters.
    [GeneratedRegex(@"\p{Zs}")]
    private static partial Regex AnySpace();
}
