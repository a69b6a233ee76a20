using System.Collections;
using System.Globalization;
using System.IO.Hashing;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using Dpwa.Cluster.Membership;
using Dpwa.TorchSharp.Binding;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Hashes by which workers compare samples and tensors that should be equal.</summary>
internal static class SampleHashes
{
    /// <summary>The number of elements of a list that are hashed.</summary>
    private const int Elements = 64;

    /// <summary>The depth to which objects are searched.</summary>
    private const int MaxDepth = 4;

    /// <summary>
    /// Hashes the fields that are equal in two reads of the same items, which leaves out whatever is augmented at random.
    /// </summary>
    /// <param name="read">Returns the fields of each item.</param>
    /// <param name="mustVary">true to leave out fields that are equal in all items, because they say nothing about the order.</param>
    public static StableHash OfTwoReads(Func<IEnumerable<Dictionary<string, uint>>> read, bool mustVary) =>
        OfStable([.. read()], [.. read()], mustVary);

    /// <summary>Hashes the fields that are equal in two reads.</summary>
    public static StableHash OfStable(Dictionary<string, uint>[] first, Dictionary<string, uint>[] second, bool mustVary = false)
    {
        string[] stable =
        [
            .. first.SelectMany(item => item.Keys).Distinct().Order(StringComparer.Ordinal)
                .Where(name => Column(first, name).SequenceEqual(Column(second, name)))
                .Where(name => !mustVary || first.Length == 1 || Column(first, name).Distinct().Count() > 1),
        ];
        return stable is [] ? default : new(Of(stable) | 1, Of(stable.SelectMany(name => Column(first, name))));

        static IEnumerable<uint> Column(Dictionary<string, uint>[] items, string name) =>
            items.Select(item => item.GetValueOrDefault(name));
    }

    /// <summary>Returns a hash of each tensor, number and string in a sample, by its place.</summary>
    public static Dictionary<string, uint> FieldsOf(object? sample)
    {
        Dictionary<string, uint> fields = [];
        Add(fields, sample, path: "", MaxDepth);
        return fields;
    }

    /// <summary>Returns a hash of the invariant text of some values.</summary>
    public static uint Of<T>(IEnumerable<T> values) => XxHash32.HashToUInt32(
        Encoding.UTF8.GetBytes(string.Join('\n', values.Select(one => Convert.ToString(one, CultureInfo.InvariantCulture)))));

    private static void Add(Dictionary<string, uint> fields, object? value, string path, int depth)
    {
        // Machines may differ in the last bits of floats, and in the folders of files.
        uint? hash = value switch
        {
            Tensor tensor => FrozenWatch.Sample(tensor) is { } values ? Of(values.Select(Rounded)) : null,
            string text => Of([File.Exists(text) ? Path.GetFileName(text) : text]),
            float or double => Of([Rounded(Convert.ToDouble(value, CultureInfo.InvariantCulture))]),
            IConvertible number => Of([number]),

            // Tokens are one field, because hashes are compared only if they have the same fields, and texts differ in length.
            IEnumerable<int> tokens => Of(tokens.Take(Elements)),
            IEnumerable<long> tokens => Of(tokens.Take(Elements)),
            _ => null,
        };
        if (hash is { } known)
            fields[path] = known;
        else if (value is not (null or Tensor) && depth > 0)
            PartsOf(value).Take(Elements).ToList().ForEach(part => Add(fields, part.Value, $"{path}/{part.Name}", depth - 1));
    }

    private static IEnumerable<(string Name, object? Value)> PartsOf(object value) => value switch
    {
        IDictionary map => map.Keys.Cast<object>().Select(key => ($"{key}", map[key])),
        IEnumerable list => list.Cast<object?>().Select((part, index) => ($"{index}", part)),
        ITuple tuple => Enumerable.Range(0, tuple.Length).Select(index => ($"{index}", tuple[index])),
        _ => value.GetType().GetFields(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic)
            .Select(field => (field.Name, field.GetValue(value))),
    };

    /// <summary>Keeps as many bits as a bfloat16 has, and leaves integers exact.</summary>
    private static double Rounded(double value) => double.IsInteger(value) ? value
        : BitConverter.UInt32BitsToSingle((BitConverter.SingleToUInt32Bits((float)value) + 0x8000) & 0xFFFF0000);
}
