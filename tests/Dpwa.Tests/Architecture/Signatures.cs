using System.Text.RegularExpressions;
using Mono.Cecil;

namespace Dpwa.Tests.Architecture;

/// <summary>Finds what a compiled type refers to, including its nested types, lambdas and async methods.</summary>
internal static partial class Signatures
{
    /// <summary>Returns the base types and members of a type, and the members that its code uses.</summary>
    public static IEnumerable<MemberReference> In(TypeDefinition type) =>
    [
        .. type.Interfaces.Select(implemented => implemented.InterfaceType).Append(type.BaseType).OfType<TypeReference>(),
        .. type.Fields,
        .. type.Methods,
        .. type.Methods.Where(method => method.HasBody).SelectMany(method => method.Body.Instructions)
            .Select(instruction => instruction.Operand).OfType<MemberReference>(),
        .. type.NestedTypes.SelectMany(In),
    ];

    /// <summary>Returns the full names of the library's top-level types that occur in those signatures.</summary>
    public static HashSet<string> TypesIn(TypeDefinition type) =>
        [.. TypeName().Matches(string.Join(' ', In(type))).Select(match => match.Value)];

    /// <summary>Returns the full names of the library's types in a reference, such as a generic one.</summary>
    public static IEnumerable<string> TypesInReference(TypeReference type) =>
        TypeName().Matches(type.FullName).Select(match => match.Value);

    [GeneratedRegex(@"Dpwa(\.\w+)+")]
    private static partial Regex TypeName();
}
