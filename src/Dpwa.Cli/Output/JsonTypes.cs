using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using Dpwa.Cli.Check;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Run;
using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Output;

/// <summary>
/// The types that are read or written as JSON. The compiler generates their code, because the command in the Python
/// package is compiled ahead of time and cannot use reflection.
/// </summary>
[JsonSourceGenerationOptions(
    JsonSerializerDefaults.Web,
    GenerationMode = JsonSourceGenerationMode.Metadata,
    NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
    Converters = [typeof(EnumWords)])]
[JsonSerializable(typeof(ClusterPoint))]
[JsonSerializable(typeof(Monitoring.Evaluation))]
[JsonSerializable(typeof(IReadOnlyList<ClusterDecision>), TypeInfoPropertyName = "Decisions")]
[JsonSerializable(typeof(IReadOnlyList<ClusterEvent>), TypeInfoPropertyName = "Events")]
[JsonSerializable(typeof(IReadOnlyList<Finding>), TypeInfoPropertyName = "Findings")]
[JsonSerializable(typeof(IReadOnlyList<StoredRun>), TypeInfoPropertyName = "Runs")]
[JsonSerializable(typeof(JsonObject))]
[JsonSerializable(typeof(RecordedRun))]
[JsonSerializable(typeof(LaunchRecord))]
[JsonSerializable(typeof(string[]))]
[JsonSerializable(typeof(WorkerDecisions))]
internal sealed partial class JsonTypes : JsonSerializerContext;

/// <summary>Writes every enum as a word. Without reflection, .NET's converter would have to be listed for each enum.</summary>
internal sealed class EnumWords : JsonConverter<Enum>
{
    public override bool CanConvert(Type typeToConvert) => typeToConvert.IsEnum;

    public override Enum Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        throw new NotSupportedException("The command only writes enums.");

    public override void Write(Utf8JsonWriter writer, Enum value, JsonSerializerOptions options) =>
        writer.WriteStringValue(Json.Word(value));
}
