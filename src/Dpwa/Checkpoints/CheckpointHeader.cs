using System.Collections.Immutable;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace Dpwa.Checkpoints;

/// <summary>
/// The header of a safetensors file:
/// <c>{"__metadata__": {text: text}, name: {"dtype": text, "shape": [integers], "data_offsets": [begin, end]}}</c>.
/// The tensors cover the data after it without gaps. In our files, the last one is <see cref="Digest"/>, or else a metadata
/// entry of that name has the SHA-256 of the data.
/// </summary>
internal sealed record CheckpointHeader(ImmutableArray<StoredTensor> Tensors, IReadOnlyDictionary<string, string> Texts)
{
    private const string Metadata = "__metadata__";
    private const string VersionKey = "dpwa.checkpoint";
    private const string Version = "1";

    /// <summary>The number of bytes of which the length of the padded JSON is a multiple.</summary>
    private const int DataAlignment = 8;

    /// <summary>
    /// The SHA-256 of everything before it. It is the last 32 bytes of the file, so that it can be written in one pass
    /// and checked with any tool.
    /// </summary>
    public static StoredTensor Digest { get; } = new("dpwa.sha256", StoredType.U8, [32]);

    /// <summary>Returns the JSON, padded with spaces so that the data after it is aligned.</summary>
    /// <exception cref="ArgumentException">Two tensors have the same name.</exception>
    public byte[] Encode()
    {
        var texts = new JsonObject { [VersionKey] = Version };
        foreach ((string name, string text) in Texts.OrderBy(text => text.Key, StringComparer.Ordinal))
            texts[name] = text;
        var json = new JsonObject { [Metadata] = texts };
        long offset = 0;
        foreach (StoredTensor tensor in Tensors)
        {
            long end = offset + tensor.ByteLength;
            json.Add(tensor.Name, new JsonObject
            {
                ["dtype"] = tensor.Type.ToString(),
                ["shape"] = new JsonArray([.. tensor.Shape.Select(dimension => (JsonNode)dimension)]),
                ["data_offsets"] = new JsonArray(offset, end),
            });
            offset = end;
        }

        byte[] bytes = Encoding.UTF8.GetBytes(json.ToJsonString());
        int padding = -bytes.Length & (DataAlignment - 1);
        return [.. bytes, .. Enumerable.Repeat((byte)' ', padding)];
    }

    /// <summary>Parses the JSON, which is untrusted.</summary>
    /// <param name="json">The padded JSON.</param>
    /// <param name="dataLength">The number of bytes after it.</param>
    /// <exception cref="FormatException">The header is invalid. The message completes a sentence that starts with the
    /// file.</exception>
    public static CheckpointHeader Parse(ReadOnlyMemory<byte> json, long dataLength)
    {
        var texts = new Dictionary<string, string>(StringComparer.Ordinal);
        var tensors = new List<(StoredTensor Tensor, long Begin, long End)>();
        try
        {
            using var document = JsonDocument.Parse(json, new JsonDocumentOptions { AllowDuplicateProperties = false, MaxDepth = 4 });
            foreach (JsonProperty entry in document.RootElement.EnumerateObject())
            {
                if (entry.Name != Metadata)
                    tensors.Add(ParseTensor(entry));
                else
                    texts = entry.Value.EnumerateObject().ToDictionary(text => text.Name, TextOf);
            }
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException or KeyNotFoundException or FormatException
            or OverflowException)
        {
            throw new FormatException($"has an invalid header: {e.Message.TrimEnd('.')}", e);
        }

        if (!texts.TryGetValue(VersionKey, out string? version))
            throw new FormatException("was not saved by Dpwa");
        if (version != Version)
            throw new FormatException($"has format version {version}, but this version of Dpwa reads version {Version}");

        // Tensors without elements share an offset with the next one.
        tensors = [.. tensors.OrderBy(tensor => (tensor.Begin, tensor.End))];
        ThrowUnlessDataAreCovered(tensors, dataLength);
        if (tensors.LastOrDefault().Tensor != Digest && !texts.ContainsKey(Digest.Name))
            throw new FormatException($"does not end with its checksum, {Digest}");
        return new CheckpointHeader([.. tensors.Select(tensor => tensor.Tensor)], texts);
    }

    /// <summary>Checks that the sorted tensors cover the data exactly, without gaps or overlaps.</summary>
    private static void ThrowUnlessDataAreCovered(List<(StoredTensor Tensor, long Begin, long End)> tensors, long dataLength)
    {
        long end = 0;
        foreach ((StoredTensor tensor, long begin, long next) in tensors)
        {
            if (begin != end)
                throw new FormatException($"has an invalid header: tensor '{tensor.Name}' starts at {begin}, "
                    + $"but the previous one ends at {end}");
            end = next;
        }

        string problem = end > dataLength ? "incomplete" : "too long";
        if (end != dataLength)
            throw new FormatException($"is {problem}: its tensors have {end} bytes, but the file contains {dataLength}");
    }

    private static string TextOf(JsonProperty text) =>
        text.Value.GetString() ?? throw new FormatException($"the metadata entry '{text.Name}' is null");

    private static (StoredTensor Tensor, long Begin, long End) ParseTensor(JsonProperty entry)
    {
        string type = entry.Value.GetProperty("dtype").GetString() ?? "";
        if (!Enum.GetNames<StoredType>().Contains(type))
            throw new FormatException($"tensor '{entry.Name}' has the unknown element type '{type}'");
        var tensor = new StoredTensor(entry.Name, Enum.Parse<StoredType>(type), [.. Numbers("shape")]);
        if (Numbers("data_offsets") is not [long begin, long end] || end - begin != tensor.ByteLength)
            throw new FormatException($"the data_offsets of tensor {tensor} do not match its size");
        return (tensor, begin, end);

        long[] Numbers(string name)
        {
            long[] numbers = [.. entry.Value.GetProperty(name).EnumerateArray().Select(number => number.GetInt64())];
            return numbers.All(number => number >= 0) ? numbers : throw new FormatException($"tensor '{entry.Name}' has a negative number");
        }
    }
}
