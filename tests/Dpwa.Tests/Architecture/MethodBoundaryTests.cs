using Dpwa.Methods;
using Dpwa.Methods.Sparse;
using Dpwa.Tensors;
using Mono.Cecil;

namespace Dpwa.Tests.Architecture;

/// <summary>Tests that the rest of the library does not know which method runs, and that users can write a method like ours.</summary>
public sealed class MethodBoundaryTests : IDisposable
{
    private readonly ModuleDefinition _library = ModuleDefinition.ReadModule(typeof(DpwaConnection).Assembly.Location);

    /// <summary>The table of settings writes the option to a file, and the validator checks that it is not null.</summary>
    [Fact]
    public void Only_the_factory_the_catalog_and_the_configuration_read_which_method_is_chosen()
    {
        string[] getters = [$"get_{nameof(DpwaOptions.Method)}", $"get_{nameof(DpwaOptions.CustomMethod)}"];
        IEnumerable<string> readers = _library.Types
            .Where(type => type.Name != nameof(DpwaOptions) && Signatures.In(type).OfType<MethodReference>().Any(IsGetter))
            .Select(type => type.FullName);
        Assert.Equal(
            ["Dpwa.Configuration.OptionsValidator", "Dpwa.Configuration.Settings", "Dpwa.GossipMethods", "Dpwa.Methods.MethodFactory"],
            readers.Order(StringComparer.Ordinal));

        bool IsGetter(MethodReference method) => method.DeclaringType.Name == nameof(DpwaOptions) && getters.Contains(method.Name);
    }

    [Fact]
    public void No_type_outside_of_the_folder_names_the_class_of_a_method()
    {
        string[] methods =
        [
            .. typeof(IMethod).Assembly.GetTypes()
                .Where(type => !type.IsAbstract && (type.IsAssignableTo(typeof(IMethod)) || type.IsAssignableTo(typeof(OneWayMethod))))
                .Select(type => type.FullName!),
        ];
        string[] users = [.. _library.Types.Where(type => Signatures.TypesIn(type).Overlaps(methods)).Select(type => type.FullName)];
        Assert.Contains(typeof(MethodFactory).FullName, users);
        Assert.DoesNotContain(users, user => !user.StartsWith("Dpwa.Methods.", StringComparison.Ordinal));
    }

    [Fact]
    public void Sparse_gossip_needs_only_the_public_API()
    {
        string folder = typeof(SparseGossip).Namespace!;
        TypeDefinition[] own = [.. _library.Types.Where(type => type.Namespace == folder || type.Name == nameof(SparseCodec))];
        HashSet<string> names = [.. own.SelectMany(Signatures.TypesIn)];
        TypeDefinition[] used = [.. _library.Types.Except(own).Where(type => names.Contains(type.FullName.Split('`')[0]))];
        Assert.Contains(used, type => type.Name == nameof(WeightBlock));
        Assert.DoesNotContain(used, type => !type.IsPublic);
        Assert.DoesNotContain(
            own.SelectMany(Signatures.In).OfType<MethodDefinition>(),
            method => used.Contains(method.DeclaringType) && !method.IsPublic && !method.IsFamily);
    }

    public void Dispose() => _library.Dispose();
}
