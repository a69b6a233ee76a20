namespace Dpwa.Membership;

/// <summary>One field of a few samples of a worker's data, such as their labels, as an adapter has read it.</summary>
/// <param name="Name">The keys that lead to the field within a sample.</param>
/// <param name="IsNumeric">true for measurements such as pixels, which may differ slightly; false for tokens, words and classes.</param>
/// <param name="Samples">The field's elements in each sample.</param>
internal sealed record DataField(string Name, bool IsNumeric, float[][] Samples)
{
    /// <summary>Labels with up to this many different values are the tags of tokens, and no text.</summary>
    private const int MaxTags = 24;

    /// <summary>A number that is at least this in every sample is more likely the length of a text than a class.</summary>
    private const int MinLength = 4;

    /// <summary>Parts of the usual names of fields that only tell where tokens stand.</summary>
    private static readonly string[] PositionalNames = ["length", "_len", "_tokens", "position", "offset", "mask", "token_type"];

    private static readonly string[] TargetNames = ["label", "target", "class", "order"];

    private bool IsTarget => NameContainsAny(TargetNames);

    private bool IsScalar => Samples.All(sample => sample.Length <= 1);

    private bool AreFlags => !IsScalar && Samples.All(sample => sample.All(value => value is 0 or 1));

    private bool IsText => !IsNumeric && !IsScalar && !AreFlags && !NameContainsAny(["position", "offset"]);

    /// <summary>Returns the fingerprints of some samples' fields. The targets come first, because a row may have too many.</summary>
    public static IEnumerable<Fingerprint> FingerprintsOf(IReadOnlyList<DataField> fields)
    {
        DataField[] texts = [.. fields.Where(one => one.IsText)];
        IEnumerable<DataField> compared = texts is [] ? fields : fields.Select(one => one.WithoutShiftOf(texts)).OfType<DataField>();
        return compared.OrderByDescending(one => one.IsTarget).Select(one => one.ToFingerprint()).OfType<Fingerprint>();
    }

    /// <summary>A longer date in a prompt shifts the masks and the lengths of a text. Returns what stays; null if nothing.</summary>
    private DataField? WithoutShiftOf(DataField[] texts)
    {
        if (IsTarget || IsText)
            return this;
        bool isMask = AreFlags && Array.Exists(texts, text => text.Samples.Zip(Samples).All(pair => AreAligned(pair.First, pair.Second)));
        if (isMask || NameContainsAny(PositionalNames))
            return null;
        if (IsNumeric || !Samples.All(sample => sample is [>= MinLength]))
            return this;
        float shortest = Samples.Min(sample => sample[0]);
        return this with { Samples = [.. Samples.Select(sample => new[] { sample[0] - shortest })] };

        // The inputs and the targets of a language model each lack one token.
        static bool AreAligned(float[] tokens, float[] flags) => Math.Abs(tokens.Length - flags.Length) <= 1;
    }

    /// <summary>Returns the field's fingerprint; null if the field says nothing about the samples.</summary>
    private Fingerprint? ToFingerprint()
    {
        // A constant token may be a date or a machine's name. But the labels are constant too if a class is rare, or late in a stream.
        bool areClasses = Samples.All(IsClass);
        bool mayBeLabel = areClasses && (IsTarget || !Name.Any(char.IsLetter));
        if (Samples.All(sample => sample.SequenceEqual(Samples[0])) && !mayBeLabel)
            return IsNumeric ? Create(FingerprintKind.Numbers, NumberSketch.Of) : null;
        if (IsNumeric && !areClasses)
            return Create(FingerprintKind.Numbers, NumberSketch.Of);
        if (IsScalar)
            return Create(FingerprintKind.Labels, sample => BitConverter.SingleToUInt32Bits(sample.FirstOrDefault(float.MaxValue)));
        if (AreFlags && Samples.All(sample => sample.Length == Samples[0].Length))
            return MarksPadding() ? null : Create(FingerprintKind.Numbers, NumberSketch.Of);

        var sketch = new TokenSketch(Samples);
        bool areTags = IsTarget && Samples.SelectMany(sample => sample).Distinct().Count() <= MaxTags;
        return areTags ? Create(FingerprintKind.Labels, sketch.HashOf) : Create(FingerprintKind.Tokens, sketch.Of);
    }

    /// <summary>Otherwise, the place of a flag is its meaning, as in a one-hot label.</summary>
    private bool MarksPadding() => Samples.All(sample => sample.SequenceEqual(sample.Order()))
        || Samples.All(sample => sample.SequenceEqual(sample.OrderDescending()));

    /// <summary>Some losses take their classes as floats. Every dtype has the whole numbers up to 256.</summary>
    private static bool IsClass(float[] sample) => sample is [>= -1 and <= 256 and var value] && float.IsInteger(value);

    private bool NameContainsAny(string[] parts) => Array.Exists(parts, part => Name.Contains(part, StringComparison.OrdinalIgnoreCase));

    private Fingerprint Create(FingerprintKind kind, Func<float[], ulong> sketch) =>
        new(kind, Name, Values: []) { Sketches = [.. Samples.Select(sketch)] };
}
