namespace Dpwa.Membership;

/// <summary>One field of a few samples of a worker's data, such as their labels, as an adapter has read it.</summary>
/// <param name="Name">The keys that lead to the field within a sample.</param>
/// <param name="IsNumeric">true for measurements such as pixels, which may differ slightly; false for tokens, words and classes.</param>
/// <param name="Samples">The field's elements in each sample.</param>
internal sealed record DataField(string Name, bool IsNumeric, float[][] Samples)
{
    /// <summary>Parts of the usual names of fields that only tell where tokens stand. A longer date in a prompt changes them.</summary>
    private static readonly string[] PositionalNames = ["length", "_len", "num_tokens", "position", "offset", "_mask", "token_type"];

    private static readonly string[] EssentialNames = ["label", "target", "class", "order"];

    /// <summary>Whether to prefer this field if a sample, such as the row of a table, has too many.</summary>
    public bool IsEssential => NameContainsAny(EssentialNames);

    /// <summary>Returns the field's fingerprint; null if the field does not tell one sample from another.</summary>
    public Fingerprint? ToFingerprint()
    {
        if (Samples.All(sample => sample.SequenceEqual(Samples[0])))
            return null;
        if (IsNumeric && !Samples.All(IsClass))
            return Create(FingerprintKind.Numbers, NumberSketch.Of);
        if (NameContainsAny(PositionalNames))
            return null;
        if (Samples.All(sample => sample.Length <= 1))
            return Create(FingerprintKind.Labels, sample => BitConverter.SingleToUInt32Bits(sample.FirstOrDefault(float.MaxValue)));

        bool areFlags = Samples.All(sample => sample.Length == Samples[0].Length && sample.All(value => value is 0 or 1));
        if (!areFlags)
            return Create(FingerprintKind.Tokens, new TokenSketch(Samples).Of);

        // The place of a flag is its meaning, as in a one-hot label, unless the flags only mark the padding.
        bool marksPadding = Samples.All(sample => sample.SequenceEqual(sample.Order()))
            || Samples.All(sample => sample.SequenceEqual(sample.OrderDescending()));
        return marksPadding ? null : Create(FingerprintKind.Numbers, NumberSketch.Of);
    }

    /// <summary>Some losses take their classes as floats. Every dtype has the whole numbers up to 256.</summary>
    private static bool IsClass(float[] sample) => sample is [>= -1 and <= 256 and var value] && float.IsInteger(value);

    private bool NameContainsAny(string[] parts) => Array.Exists(parts, part => Name.Contains(part, StringComparison.OrdinalIgnoreCase));

    private Fingerprint Create(FingerprintKind kind, Func<float[], ulong> sketch) =>
        new(kind, Name, Values: []) { Sketches = [.. Samples.Select(sketch)] };
}
