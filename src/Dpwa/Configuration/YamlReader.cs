using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using Comma = YamlDotNet.Core.Tokens.FlowEntry;

namespace Dpwa.Configuration;

/// <summary>A value of a YAML document. Its text describes it in messages.</summary>
internal abstract record YamlValue(SourceLocation Location);

/// <param name="Location">Its position.</param>
/// <param name="Text">The text without quotes; null for nothing, <c>null</c> or <c>~</c>.</param>
internal sealed record YamlScalar(SourceLocation Location, string? Text) : YamlValue(Location)
{
    public override string ToString() => Text is null ? "empty" : Words.Quote(Text);
}

internal sealed record YamlList(SourceLocation Location, List<YamlValue> Items) : YamlValue(Location)
{
    public override string ToString() => "a list";
}

internal sealed record YamlMap(SourceLocation Location, List<YamlEntry> Entries) : YamlValue(Location)
{
    public override string ToString() => "a map";
}

internal sealed record YamlEntry(SourceLocation Location, string Key, YamlValue Value)
{
    /// <summary>false if the value is missing or commented out. The key then has its default.</summary>
    public bool HasValue => Value is not YamlScalar { Text: null };

    /// <summary>Returns true if this entry has a key. The original Python library says <c>nodes</c> for <c>workers</c>.</summary>
    public bool Sets(string key) => Words.AreSame(Key, key) || (key == "workers" && Words.AreSame(Key, "nodes"));
}

/// <summary>
/// Makes a tree from the events of YamlDotNet's parser. The library's own tree stops at a repeated key, and a hostile key
/// that contains itself would overflow the stack.
/// </summary>
internal sealed class YamlReader
{
    // A configuration needs four levels. Reading is recursive, and nothing can catch an overflow of the stack.
    private const int MaxDepth = 32;

    // A 1 MiB file has fewer values, but nested aliases could expand to billions.
    private const long MaxValues = 1_000_000;

    private readonly string? file;
    private readonly CommaScanner scanner;
    private readonly Parser parser;
    private readonly Dictionary<AnchorName, (YamlValue Value, long Size)> anchors = [];
    private long values;

    private YamlReader(string? file, string text)
    {
        this.file = file;
        scanner = new(text);
        parser = new(scanner);
    }

    /// <summary>Returns the value of the only document.</summary>
    /// <exception cref="DpwaConfigurationException">The text is not valid YAML.</exception>
    public static YamlValue Read(string? file, string text)
    {
        var reader = new YamlReader(file, text);
        try
        {
            return reader.Document();
        }
        catch (YamlException e) when (e.Message.Contains(" tab ", StringComparison.Ordinal))
        {
            // The exception has the position of the value or the map before the tab.
            throw ErrorList.Fatal(reader.At(reader.scanner.CurrentPosition), "YAML does not allow tabs in the indentation; use spaces");
        }
        catch (Exception e) when (e is not DpwaConfigurationException)
        {
            // For some texts, such as "[\n, {", the parser throws other exceptions than its own.
            Mark mark = (e as YamlException)?.Start ?? reader.parser.Current?.End ?? new();
            throw ErrorList.Fatal(
                reader.At(mark), $"this is not valid YAML: {e.Message.TrimEnd('.')}; check the indentation, brackets and quotes near here");
        }
    }

    private YamlValue Document()
    {
        parser.Consume<StreamStart>();
        if (parser.Accept<StreamEnd>(out _))
            return new YamlScalar(new(file, 1, 1), null);
        parser.Consume<DocumentStart>();
        YamlValue root = Value(depth: 1);
        parser.Consume<DocumentEnd>();
        if (parser.Accept<DocumentStart>(out DocumentStart? second))
            throw ErrorList.Fatal(At(second.Start), "a second YAML document starts here; the file must contain only one");
        return root;
    }

    private YamlValue Value(int depth)
    {
        if (parser.TryConsume<AnchorAlias>(out AnchorAlias? alias))
            return Aliased(alias);

        long before = values;
        NodeEvent start = parser.Consume<NodeEvent>();
        SourceLocation location = At(start.Start);
        Count(1, location);
        if (depth > MaxDepth)
            throw ErrorList.Fatal(location, $"this is nested more than {MaxDepth} levels deep");
        if (!start.Tag.IsEmpty)
            throw ErrorList.Fatal(location, "YAML tags are not supported; remove the word that starts with '!'");

        YamlValue value = start switch
        {
            SequenceStart => new YamlList(location, Items(depth)),
            MappingStart => new YamlMap(location, Entries(depth)),
            Scalar { Style: ScalarStyle.Plain, Value: "" or "~" or "null" or "Null" or "NULL" } => new YamlScalar(location, null),
            _ => new YamlScalar(location, ((Scalar)start).Value),
        };
        if (!start.Anchor.IsEmpty)
            anchors[start.Anchor] = (value, values - before);
        return value;
    }

    private YamlValue Aliased(AnchorAlias alias)
    {
        SourceLocation location = At(alias.Start);
        if (!anchors.TryGetValue(alias.Value, out (YamlValue Value, long Size) anchor))
            throw ErrorList.Fatal(location, $"undefined YAML anchor {Words.Quote("&" + alias.Value)}");
        Count(anchor.Size, location);
        return anchor.Value with { Location = location };
    }

    private List<YamlValue> Items(int depth)
    {
        List<YamlValue> items = [];
        while (!parser.TryConsume<SequenceEnd>(out _))
            items.Add(Value(depth + 1));
        return items;
    }

    private List<YamlEntry> Entries(int depth)
    {
        List<YamlEntry> entries = [];
        List<YamlValue> merged = [];
        while (!parser.TryConsume<MappingEnd>(out _))
        {
            SourceLocation location = At(parser.Current!.Start);
            if (!parser.TryConsume<Scalar>(out Scalar? key))
                throw ErrorList.Fatal(location, "a key must be a plain string; put quotes around values that contain brackets");
            YamlValue value = Value(depth + 1);
            if (key.Value == "<<")
                merged.AddRange(value is YamlList list ? list.Items : [value]);
            else
                entries.Add(new(location, key.Value, value));
        }

        // Merge keys ('<<: *defaults') are of YAML 1.1, which the Python library reads. A map's own keys take precedence.
        HashSet<string> known = [.. entries.Select(entry => entry.Key)];
        foreach (YamlValue value in merged)
        {
            if (value is not YamlMap map)
                throw ErrorList.Fatal(value.Location, $"the merge key '<<' requires a map, but this is {value}");
            entries.AddRange(map.Entries.Where(entry => known.Add(entry.Key)));
        }

        return entries;
    }

    private void Count(long more, SourceLocation location)
    {
        values += more;
        if (values > MaxValues)
            throw ErrorList.Fatal(location, $"the file has more than {MaxValues} values after its aliases are expanded");
    }

    private SourceLocation At(Mark mark) => new(file, (int)mark.Line, (int)mark.Column);

    /// <summary>
    /// Returns a comma until it is consumed. After a value with an anchor, YamlDotNet's parser asks for the next token twice,
    /// and its own scanner has skipped the comma by then.
    /// </summary>
    private sealed class CommaScanner(string text) : Scanner(new StringReader(text)), IScanner
    {
        bool IScanner.MoveNextWithoutConsuming() => Current is Comma || MoveNextWithoutConsuming();
    }
}
