using System.Text.Json;
using System.Text.Json.Serialization;

namespace Dpwa.Monitoring;

/// <summary>
/// Reads and writes an enumeration by name. A newer worker may send names that this version does not know. They are
/// replaced with a known one, so that the rest of the status can be read.
/// </summary>
internal abstract class EnumNames<T>(T unknown) : JsonConverter<T>
    where T : struct, Enum
{
    public override T Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
    {
        if (reader.TokenType != JsonTokenType.String)
            throw new JsonException($"not the name of a {typeof(T).Name}");
        return Enum.TryParse(reader.GetString(), out T value) && Enum.IsDefined(value) ? value : unknown;
    }

    public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) => writer.WriteStringValue(value.ToString());
}

/// <summary>An unknown outcome counts neither as an average nor as a failure.</summary>
internal sealed class OutcomeNamesJson() : EnumNames<UpdateOutcome>(UpdateOutcome.Skipped);

internal sealed class PhaseNamesJson() : EnumNames<WorkerPhase>(WorkerPhase.Training);

internal sealed class PeerStateNamesJson() : EnumNames<PeerState>(PeerState.Available);

/// <summary>An unknown failure is read as a protocol error, whose advice applies: install the same version.</summary>
internal sealed class FailureNamesJson() : EnumNames<FailureKind>(FailureKind.Protocol);
