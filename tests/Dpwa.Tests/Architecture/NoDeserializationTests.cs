using NetArchTest.Rules;

namespace Dpwa.Tests.Architecture;

/// <summary>
/// The Python library dpwa unpickles received data, which can run code. Here, received bytes become only numbers, text
/// and layouts.
/// </summary>
public class NoDeserializationTests
{
    /// <summary>The types that create types, objects of a named type, or code.</summary>
    private static readonly string[] Makers =
    [
        "System.Activator",
        "System.Reflection.Emit",
        "System.Reflection.MethodBase",
        "System.Linq.Expressions",
        "System.Runtime.Loader",
        "System.Runtime.Serialization",
        "System.Text.Json.JsonSerializer",
        "System.Xml.Serialization",
        "YamlDotNet.Serialization",
    ];

    /// <summary>
    /// They read a status and a machine's own state, which are JSON. The deserializer is source-generated for these records only, so
    /// the data cannot name a type.
    /// </summary>
    private static readonly string[] ReadsOneKnownType =
    [
        "Dpwa.WorkerStatus", "Dpwa.StatusJson", "Dpwa.Hosting.RestartMemory", "Dpwa.Hosting.TrialReport", "Dpwa.Ranks.Client.JoinState",
        "Dpwa.Storage.StoredJson",
    ];

    [Fact]
    public void Received_data_cannot_name_a_type()
    {
        IEnumerable<string> found = Types.InAssembly(typeof(DpwaConnection).Assembly)
            .That().HaveDependencyOnAny(Makers)
            .GetTypes()
            .Select(type => type.FullName!);
        Assert.Equal(ReadsOneKnownType.Order(), found.Order());
    }
}
