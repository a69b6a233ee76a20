using System.Reflection;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;
using Google.Protobuf.Reflection;

namespace Dpwa.Tests.Transport.Wire;

/// <summary>Tests the <c>.proto</c> files, as they are compiled into the library.</summary>
public class SchemaTests
{
    private const string FileName = "schema.txt";

    private static readonly Type[] Types = typeof(DpwaConnection).Assembly.GetTypes();

    private static readonly FileDescriptor[] Files =
    [
        .. from type in Types
           where type.Namespace == "Dpwa.Schema" && type.Name.EndsWith("Reflection", StringComparison.Ordinal)
           select (FileDescriptor)type.GetProperty("Descriptor", BindingFlags.Public | BindingFlags.Static)!.GetValue(null)!,
    ];

    public static TheoryData<string> Releases => OldFiles.Releases;

    /// <summary>A line for each field and each value of an enum.</summary>
    private static IEnumerable<string> Lines => Files
        .SelectMany(file => file.MessageTypes.SelectMany(message => message.Fields.InFieldNumberOrder().Select(LineOf))
            .Concat(file.EnumTypes.SelectMany(type => type.Values.Select(value => $"{type.Name} {value.Number} {value.Name}"))))
        .Order(StringComparer.Ordinal);

    /// <summary>The names are compared too, because two fields of one type could otherwise swap their numbers unnoticed.</summary>
    [Theory]
    [MemberData(nameof(Releases))]
    public void Every_field_of_a_release_keeps_its_number_name_and_type(string release) =>
        Assert.Empty(File.ReadLines(OldFiles.PathOf(release, FileName)).Except(Lines));

    [Fact]
    public void The_fields_of_this_version_are_listed()
    {
        using var folder = new TemporaryFolder();
        string path = folder.Write(FileName, string.Concat(Lines.Select(line => $"{line}\n")));
        Assert.Contains("Ledger 3 cursors repeated Int64", File.ReadLines(path));
        OldFiles.AddIfAsked(path);
    }

    /// <summary>The library converts between the two with a cast. It uses <c>RunState</c> as it is generated.</summary>
    [Fact]
    public void An_enum_of_the_schema_has_the_values_of_the_enum_that_the_library_uses() =>
        Assert.All(Files.SelectMany(file => file.EnumTypes).Where(schema => schema.ClrType != typeof(Schema.RunState)), schema =>
        {
            Type own = Types.Single(type => type.Name == schema.Name && type != schema.ClrType);
            Assert.Equal(ValuesOf(own), ValuesOf(schema.ClrType).Where(value => value.Name != "Unspecified"));
        });

    [Fact]
    public void A_message_of_countless_empty_parts_is_rejected_before_they_take_memory()
    {
        byte[] flood = [.. Enumerable.Repeat(Proto.Nested(1), 2_000_000).SelectMany(entry => entry)];
        long before = GC.GetAllocatedBytesForCurrentThread();

        Assert.Null(Protobuf.TryDecode(flood, Schema.MembershipTable.Parser, table => table));

        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, flood.Length);
    }

    private static string LineOf(FieldDescriptor field)
    {
        string type = field.FieldType switch
        {
            FieldType.Message => field.MessageType.Name,
            FieldType.Enum => field.EnumType.Name,
            var scalar => $"{scalar}",
        };
        return $"{field.ContainingType.Name} {field.FieldNumber} {field.Name} {(field.IsRepeated ? "repeated " : "")}{type}";
    }

    private static IEnumerable<(string Name, int Number)> ValuesOf(Type type) =>
        Enum.GetValues(type).Cast<Enum>().Select(value => ($"{value}", Convert.ToInt32(value)));
}
