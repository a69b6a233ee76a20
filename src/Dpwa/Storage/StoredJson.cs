using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Dpwa.Storage;

/// <summary>Reads the records that a machine stores for itself.</summary>
internal static class StoredJson
{
    /// <summary>Returns the record in a text; null if there is no text or it is invalid.</summary>
    public static T? TryParse<T>(string? text, JsonTypeInfo<T> type)
        where T : class
    {
        try
        {
            return text is null ? null : JsonSerializer.Deserialize(text, type);
        }
        catch (JsonException)
        {
            return null;
        }
    }
}
