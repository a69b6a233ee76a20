using System.Collections;
using System.Globalization;
using System.IO.Hashing;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using Dpwa.Membership;
using Dpwa.TorchSharp.Binding;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Hashes by which workers compare samples and tensors that should be equal.</summary>
/// <remarks>
/// A sample is split into <i>fields</i>: its tensors, numbers and strings, each under a path such as <c>/0/label</c>. Only the fields
/// that two local reads agree on are hashed. <see cref="StreamSource{TItem, TBatch}"/> does this to find out whether its stream
/// repeats itself, and <see cref="TensorComparison"/> for frozen tensors. The class has no state.
/// </remarks>
internal static class SampleHashes
{
    /// <summary>The number of elements of a list that are hashed.</summary>
    private const int MaxElements = 64;

    /// <summary>The depth to which objects are searched.</summary>
    private const int MaxDepth = 4;

    /// <summary>Hashes the fields that are equal in two reads of the same items.</summary>
    /// <param name="first">The fields of each item in one read.</param>
    /// <param name="second">The same in another read.</param>
    /// <param name="mustVary">true to leave out fields that are equal in all items, because they say nothing about the order.</param>
    public static StableHash OfStable(Dictionary<string, uint>[] first, Dictionary<string, uint>[] second, bool mustVary = false)
    {
        IEnumerable<string> names = first.SelectMany(item => item.Keys).Distinct().Order(StringComparer.Ordinal);
        IEnumerable<string> repeatable = names.Where(name => Column(first, name).SequenceEqual(Column(second, name)));
        if (mustVary && first.Length != 1)
            repeatable = repeatable.Where(name => Column(first, name).Distinct().Count() > 1);

        string[] hashedNames = [.. repeatable];
        if (hashedNames.Length == 0)
            return new StableHash(Parts: 0, Values: 0);

        // Parts = 0 means that there is nothing to compare, so a real hash always has its lowest bit set.
        uint hashOfNames = Of(hashedNames) | 1;
        uint hashOfValues = Of(hashedNames.SelectMany(name => Column(first, name)));
        return new StableHash(hashOfNames, hashOfValues);

        static IEnumerable<uint> Column(Dictionary<string, uint>[] items, string name) =>
            items.Select(item => item.GetValueOrDefault(name));
    }

    /// <summary>Returns a hash of each tensor, number and string in a sample, by its path.</summary>
    public static Dictionary<string, uint> FieldsOf(object? sample) => FieldsOf(sample, TryHashField);

    /// <summary>Splits a sample into the largest parts that a function can read, and returns its results by their paths.</summary>
    public static Dictionary<string, T> FieldsOf<T>(object? sample, Func<object?, T?> tryRead)
        where T : struct
    {
        Dictionary<string, T> fields = [];
        AddFields(fields, sample, path: "", MaxDepth, tryRead);
        return fields;
    }

    /// <summary>Returns a hash that is equal for two batches only if they have the same tensor objects, with the same values.</summary>
    public static uint IdentityOf(object? batch) => Of(FieldsOf(batch, TryHashObject).Concat(FieldsOf(batch)));

    /// <summary>Returns a hash of the invariant text of some values.</summary>
    public static uint Of<T>(IEnumerable<T> values)
    {
        string text = string.Join('\n', values.Select(value => Convert.ToString(value, CultureInfo.InvariantCulture)));
        return XxHash32.HashToUInt32(Encoding.UTF8.GetBytes(text));
    }

    /// <summary>Adds a value as one field if it can be read as a whole, and otherwise adds its parts.</summary>
    private static void AddFields<T>(Dictionary<string, T> fields, object? value, string path, int depth, Func<object?, T?> tryRead)
        where T : struct
    {
        if (tryRead(value) is { } field)
        {
            fields[path] = field;
            return;
        }

        if (value is null or Tensor || depth <= 0)
            return;

        List<(string Name, object? Value)> parts = [.. PartsOf(value).Take(MaxElements)];
        foreach ((string name, object? part) in parts)
            AddFields(fields, part, $"{path}/{name}", depth - 1, tryRead);
    }

    /// <summary>Hashes a tensor or an array of numbers by its reference, and any other field by its value.</summary>
    private static uint? TryHashObject(object? value)
    {
        bool isBuffer = value is Tensor || value?.GetType().GetElementType() is { IsPrimitive: true };
        return isBuffer ? (uint)RuntimeHelpers.GetHashCode(value) : TryHashField(value);
    }

    /// <summary>Returns the hash of a readable tensor, a string, a number or a list of tokens; null for anything else.</summary>
    private static uint? TryHashField(object? value)
    {
        // Machines may differ in the last bits of floats and in the folders of files, so neither is hashed.
        return value switch
        {
            Tensor { IsInvalid: true } => null,

            // A tensor may be large, so only the few elements that FrozenWatch would look at stand for it.
            Tensor tensor => FrozenWatch.Sample(tensor) is { } values ? Of(values.Select(Rounded)) : null,
            string text => Of([File.Exists(text) ? Path.GetFileName(text) : text]),
            float or double => Of([Rounded(Convert.ToDouble(value, CultureInfo.InvariantCulture))]),
            IConvertible number => Of([number]),

            // Tokens are one field, because hashes are compared only if they have the same fields, and texts differ in length.
            IEnumerable<int> tokens => Of(tokens.Take(MaxElements)),
            IEnumerable<long> tokens => Of(tokens.Take(MaxElements)),
            _ => null,
        };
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
    private static double Rounded(double value)
    {
        if (double.IsInteger(value))
            return value;

        const uint keptBits = 0xFFFF_0000;
        const uint halfOfLastKeptBit = 0x8000;
        uint bits = BitConverter.SingleToUInt32Bits((float)value);
        return BitConverter.UInt32BitsToSingle((bits + halfOfLastKeptBit) & keptBits);
    }
}
