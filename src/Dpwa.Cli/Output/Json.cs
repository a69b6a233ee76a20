using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Dpwa.Cli.Output;

/// <summary>Prints JSON for programs. Names are in camelCase, and enums are words.</summary>
internal static class Json
{
    private static readonly JsonSerializerOptions OneLine = new()
    {
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,

        // Sums and rates of a worker's numbers can be infinite, although each of them is finite.
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
    };

    private static readonly JsonSerializerOptions Indented = new(OneLine) { WriteIndented = true };

    public static void Print(JsonNode answer) => Console.Out.WriteLine(answer.ToJsonString(Indented));

    /// <summary>Prints an object on one line, as part of a stream.</summary>
    public static void PrintLine(JsonNode answer) => Console.Out.WriteLine(ToLine(answer));

    public static string ToLine(JsonNode answer) => answer.ToJsonString(OneLine);

    /// <summary>Prints a log entry on one line: time, level, event and details.</summary>
    public static void PrintEvent(DateTimeOffset time, string level, string name, JsonObject details)
    {
        var line = new JsonObject { ["time"] = time.UtcDateTime, ["level"] = level, ["event"] = name };
        foreach ((string key, JsonNode? value) in details) line[key] = value?.DeepClone();
        PrintLine(line);
    }

    /// <summary>Converts a value of one of the <see cref="JsonTypes"/>.</summary>
    public static JsonNode? Of<T>(T? value, JsonTypeInfo<T> type)
        where T : class => value is null ? null : JsonSerializer.SerializeToNode(value, type);

    public static JsonArray Array(IEnumerable<JsonNode?> items) => new([.. items]);

    public static JsonArray Array(IEnumerable<string> texts) => Array(texts.Select(text => (JsonNode)text));

    /// <summary>Returns the name of an enum's value in camelCase.</summary>
    public static string? Word(Enum? value) => value is null ? null : JsonNamingPolicy.CamelCase.ConvertName(value.ToString());

    /// <summary>Parses a JSON object. Returns null if the text is anything else.</summary>
    public static JsonObject? ParseObject(string text)
    {
        if (!text.StartsWith('{')) return null;
        try
        {
            return JsonNode.Parse(text) as JsonObject;
        }
        catch (Exception e) when (e is JsonException or ArgumentException)
        {
            // JsonNode throws an ArgumentException for a duplicate key.
            return null;
        }
    }
}
