using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Membership;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Loading;

/// <summary>Reads the tensors, numbers and strings of a few samples, so that the engine can compare the workers' data.</summary>
internal static partial class SampleFields
{
    /// <summary>The most elements of a field that are read.</summary>
    private const int MaxElements = 16_384;

    /// <summary>A float holds the whole numbers up to this one.</summary>
    private const long TokenRange = 1 << 24;

    /// <summary>Returns the elements of each field of a sample, by its path.</summary>
    public static Dictionary<string, Elements> Of(object? sample) => SampleHashes.FieldsOf(sample, TryRead);

    /// <summary>Returns the fields that are equal in two reads of the same samples, which leaves out random augmentations.</summary>
    public static IEnumerable<DataField> Repeatable(Dictionary<string, Elements>[] first, Dictionary<string, Elements>[] second)
    {
        foreach (string name in first.SelectMany(sample => sample.Keys).Distinct().Order(StringComparer.Ordinal))
        {
            float[][] column = Column(first, name);
            if (column.Zip(Column(second, name)).All(pair => pair.First.SequenceEqual(pair.Second)))
                yield return new DataField(name, first.Any(sample => sample.GetValueOrDefault(name).AreNumeric), column);
        }
    }

    private static float[][] Column(Dictionary<string, Elements>[] samples, string name) =>
        [.. samples.Select(sample => sample.GetValueOrDefault(name).Values ?? [])];

    private static Elements? TryRead(object? value) => value switch
    {
        Tensor tensor => TryRead(tensor),

        // The folders of files differ between machines.
        string path when Path.IsPathRooted(path) || File.Exists(path) => Tokens([SampleHashes.Of([Path.GetFileName(path)])]),
        string text => Tokens(Words().Matches(text).Select(word => (long)SampleHashes.Of([word.Value]))),
        float or double or decimal => Numbers([Convert.ToSingle(value, CultureInfo.InvariantCulture)]),
        int or long or short or byte or bool or Enum => Tokens([Convert.ToInt64(value, CultureInfo.InvariantCulture)]),
        IEnumerable<int> tokens => Tokens(tokens.Select(token => (long)token)),
        IEnumerable<long> tokens => Tokens(tokens),
        IEnumerable<byte> pixels => Numbers(pixels.Select(pixel => (float)pixel)),
        IEnumerable<float> numbers => Numbers(numbers),
        IEnumerable<double> numbers => Numbers(numbers.Select(number => (float)number)),
        _ => null,
    };

    private static Elements? TryRead(Tensor tensor)
    {
        if (tensor.IsInvalid || tensor.is_sparse || tensor.is_complex() || tensor.device_type == DeviceType.META)
            return null;
        using DisposeScope scope = NewDisposeScope();
        Tensor flat = tensor.detach().reshape(-1);
        if (!tensor.is_floating_point() && !IsImageOrMask(tensor))
            return Tokens(flat.slice(0, 0, MaxElements, 1).cpu().to(ScalarType.Int64).contiguous().data<long>());
        long stride = 1 + tensor.NumberOfElements / (MaxElements + 1);
        return Numbers(flat.slice(0, 0, tensor.NumberOfElements, stride).cpu().to(ScalarType.Float32).contiguous().data<float>());
    }

    private static bool IsImageOrMask(Tensor integers) =>
        integers.NumberOfElements > 0 && integers.squeeze().Dimensions > 1 && integers.max().ToInt64() <= byte.MaxValue;

    private static Elements Tokens(IEnumerable<long> tokens) =>
        new(AreNumeric: false, [.. tokens.Take(MaxElements).Select(token => (float)(token % TokenRange))]);

    private static Elements Numbers(IEnumerable<float> numbers) => new(AreNumeric: true, [.. numbers.Take(MaxElements)]);

    [GeneratedRegex(@"[a-zA-Z]+|\d+|\S")]
    private static partial Regex Words();

    /// <summary>One field of one sample; see <see cref="DataField"/>.</summary>
    internal readonly record struct Elements(bool AreNumeric, float[] Values);
}
