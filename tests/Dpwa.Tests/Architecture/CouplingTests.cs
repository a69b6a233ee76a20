using System.Text.RegularExpressions;
using Dpwa.Hosting;
using Dpwa.Methods;
using Dpwa.Tests.Shared;
using Mono.Cecil;

namespace Dpwa.Tests.Architecture;

/// <summary>Tests that a file can be understood without those that use it.</summary>
public sealed partial class CouplingTests : IDisposable
{
    private static readonly string Sources = Path.Combine(Repository.Root, "src");

    private readonly ModuleDefinition _library = ModuleDefinition.ReadModule(typeof(DpwaConnection).Assembly.Location);

    /// <summary>The order of the folders already forbids cycles between them.</summary>
    [Theory]
    [InlineData("Transport.Streams")]
    [InlineData("Membership")]
    [InlineData("Ranks")]
    [InlineData("Relays")]
    [InlineData("Progress")]
    [InlineData("StateTransfer")]
    [InlineData("Join")]
    [InlineData("Training")]
    [InlineData("FinalMerge")]
    [InlineData("Methods")]
    [InlineData("Methods.AdPsgd")]
    [InlineData("Methods.OneWay")]
    [InlineData("Methods.Sparse")]
    public void The_files_of_a_folder_have_no_cycles(string folder)
    {
        Dictionary<string, HashSet<string>> uses = UsesIn(folder);
        Assert.Contains(uses.Values, used => used.Count > 0);

        // A file that uses none of the remaining ones, or is used by none, is in no cycle.
        while (uses.Keys.FirstOrDefault(
            file => !uses[file].Any(uses.ContainsKey) || !uses.Values.Any(used => used.Contains(file))) is { } free)
            uses.Remove(free);
        Assert.Empty(uses.Select(file => $"{file.Key} uses {string.Join(", ", file.Value.Where(uses.ContainsKey))}"));
    }

    [Fact]
    public void A_lock_is_a_private_field_of_the_file_that_takes_it()
    {
        (string File, string Text, string Value)[] taken = Directory.EnumerateFiles(Sources, "*.cs", SearchOption.AllDirectories)
            .Select(path => (File: Path.GetFileName(path), Text: File.ReadAllText(path)))
            .SelectMany(source => LockStatement().Matches(source.Text).Select(match => (source.File, source.Text, match.Groups[1].Value)))
            .ToArray();
        Assert.NotEmpty(taken);
        Assert.Empty(taken
            .Where(use => !Regex.IsMatch(use.Text, $@"private (static )?readonly [^;\n]+ {use.Value.Split('.')[^1]}( =|;)"))
            .Select(use => $"{use.File}: lock ({use.Value})"));
        Assert.Empty(_library.GetTypes().SelectMany(type => type.Methods)
            .Where(method => method.Parameters.Select(given => given.ParameterType).Append(method.ReturnType).Any(IsLock))
            .Select(method => method.FullName));

        static bool IsLock(TypeReference type) => type.FullName == typeof(Lock).FullName;
    }

    /// <summary>A constructor says what a class can do. <c>Worker</c> and <c>WorkerRuntime</c> own the parts, and hand them out.</summary>
    [Fact]
    public void Only_wiring_code_takes_a_bag_of_parts()
    {
        string[] bags = [typeof(WorkerParts).FullName!, typeof(BoundParts).FullName!, typeof(MethodParts).FullName!];
        IEnumerable<string> takers = _library.Types
            .Where(type => type.Methods.SelectMany(method => method.Parameters).Any(given => bags.Contains(given.ParameterType.FullName)))
            .Select(type => type.Name);
        Assert.Equal(["BoundParts", "MethodFactory", "TrainerWiring", "WorkerParts"], takers.Order(StringComparer.Ordinal));
    }

    public void Dispose() => _library.Dispose();

    private Dictionary<string, HashSet<string>> UsesIn(string folder)
    {
        var fileOf = Directory.GetFiles(Path.Combine(Sources, "Dpwa", folder.Replace('.', '/')), "*.cs")
            .SelectMany(path => Declaration().Matches(File.ReadAllText(path)), (path, match) => (match.Groups["name"].Value, path))
            .ToDictionary(type => $"Dpwa.{folder}.{type.Value}", type => Path.GetFileName(type.path));
        var uses = fileOf.Values.Distinct().ToDictionary(file => file, _ => new HashSet<string>());
        foreach (TypeDefinition type in _library.Types)
        {
            if (fileOf.TryGetValue(type.FullName.Split('`')[0], out string? file))
                uses[file].UnionWith(Signatures.TypesIn(type).Where(fileOf.ContainsKey).Select(other => fileOf[other]).Except([file]));
        }

        return uses;
    }

    [GeneratedRegex(
        @"^(internal|public) [a-z ]*(class|struct|record|interface|enum|delegate \S+) (?<name>[A-Z]\w+)", RegexOptions.Multiline)]
    private static partial Regex Declaration();

    [GeneratedRegex(@"^\s*lock \((.+)\)$", RegexOptions.Multiline)]
    private static partial Regex LockStatement();
}
