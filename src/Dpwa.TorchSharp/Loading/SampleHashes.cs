using System.Collections;
using System.Globalization;
using System.IO.Hashing;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using Dpwa.Cluster.Membership;
using Dpwa.Run.StateTransfer;
using Dpwa.TorchSharp.Binding;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>The hash of a part of a sample. Floating-point numbers also have a weighted sum, which allows for rounding.</summary>
internal readonly record struct Field(uint Hash, float? Sum = null);

/// <summary>Hashes by which workers compare samples and tensors that should be equal.</summary>
internal static class SampleHashes
{
    /// <summary>The number of elements of a list that are hashed, and the depth to which objects are searched.</summary>
    private const int Elements = 64, MaxDepth = 4;

    /// <summary>
    /// Hashes the fields that are equal in two reads of the same items, which leaves out whatever is augmented at random.
    /// </summary>
    /// <param name="read">Returns the fields of each item.</param>
    /// <param name="mustVary">true to leave out fields that are equal in all items, because they say nothing about the order.</param>
    public static (StableHash, Fingerprint[]) OfTwoReads(Func<IEnumerable<Dictionary<string, Field>>> read, bool mustVary) =>
        OfStable([.. read()], [.. read()], mustVary);

    /// <summary>Hashes the fields that are equal in two reads.</summary>
    public static (StableHash Hash, Fingerprint[] Fields) OfStable(
        Dictionary<string, Field>[] first, Dictionary<string, Field>[] second, bool mustVary = false)
    {
        string[] stable =
        [
            .. first.SelectMany(item => item.Keys).Distinct().Order(StringComparer.Ordinal)
                .Where(name => Column(first, name).SequenceEqual(Column(second, name)))
                .Where(name => !mustVary || first.Length == 1 || Column(first, name).Distinct().Count() > 1),
        ];
        IEnumerable<uint> hashes = stable.SelectMany(name => Column(first, name)).Select(field => field.Hash);
        return (stable is [] ? default : new(Of(stable) | 1, Of(hashes)), [.. stable.Select(FingerprintOf)]);

        Fingerprint FingerprintOf(string name) => new(
            Column(first, name).Any(field => field.Sum is not null) ? FingerprintKind.FloatData : FingerprintKind.ExactData,
            $"sample{name}", [.. Column(first, name).Select(field => field.Sum ?? field.Hash)]);

        static IEnumerable<Field> Column(Dictionary<string, Field>[] items, string name) =>
            items.Select(item => item.GetValueOrDefault(name));
    }

    /// <summary>Returns a hash of each tensor, number and string in a sample, by its place.</summary>
    public static Dictionary<string, Field> FieldsOf(object? sample)
    {
        Dictionary<string, Field> fields = [];
        Add(fields, sample, path: "", MaxDepth);
        return fields;
    }

    /// <summary>Returns a hash of the invariant text of some values.</summary>
    public static uint Of<T>(IEnumerable<T> values) => XxHash32.HashToUInt32(
        Encoding.UTF8.GetBytes(string.Join('\n', values.Select(one => Convert.ToString(one, CultureInfo.InvariantCulture)))));

    private static void Add(Dictionary<string, Field> fields, object? value, string path, int depth)
    {
        // Machines may differ in the last bits of floats, and in the folders of files.
        Field? hash = value switch
        {
            Tensor tensor => FrozenWatch.Sample(tensor) is { } values ? OfNumbers(values, tensor.is_floating_point()) : null,
            string text => new(Of([File.Exists(text) ? Path.GetFileName(text) : text])),
            float or double => OfNumbers([Convert.ToDouble(value, CultureInfo.InvariantCulture)], areFloats: true),
            IConvertible number => new(Of([number])),
            _ => null,
        };
        if (hash is { } known)
            fields[path] = known;
        else if (value is not (null or Tensor) && depth > 0)
            PartsOf(value).Take(Elements).ToList().ForEach(part => Add(fields, part.Value, $"{path}/{part.Name}", depth - 1));
    }

    private static Field OfNumbers(double[] values, bool areFloats) =>
        new(Of(values.Select(Rounded)), areFloats ? (float)values.Select((value, i) => value * Math.Cos(i * i)).Sum() : null);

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
