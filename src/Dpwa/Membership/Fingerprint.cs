using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Transport.Wire;
using static System.FormattableString;

namespace Dpwa.Membership;

/// <summary>The kind of a <see cref="Fingerprint"/>. The values are part of the protocol and of the C interface.</summary>
internal enum FingerprintKind
{
    /// <summary>Consecutive elements of a frozen matrix.</summary>
    FrozenWeights,

    LearningRate,

    /// <summary>Another initial setting of the optimizer, or one of Dpwa's.</summary>
    Setting,

    /// <summary>The samples and the batches of a step. They may differ, and then excuse another learning rate or weight decay.</summary>
    Batch,

    WeightDecay,

    /// <summary>A field of the data that is a class, a word or a few tags in each sample.</summary>
    Labels,

    /// <summary>A field of the data that is a sequence of tokens; see <see cref="TokenSketch"/>.</summary>
    Tokens,

    /// <summary>A field of the data that consists of measurements; see <see cref="NumberSketch"/>.</summary>
    Numbers,
}

/// <summary>A sample of something that defines an experiment. Workers compare those with the same kind and name.</summary>
internal sealed record Fingerprint(FingerprintKind Kind, string Name, float[] Values)
{
    /// <summary>The maximum number of fingerprints of a run, and of values or sketches in one.</summary>
    public const int MaxCount = 64;

    /// <summary>The relative distance that bfloat16, or computing on another device, can explain. A fine-tuned model is further.</summary>
    private const double MinTolerance = 0.01;

    /// <summary>The relative distance that rounding to 8 bits can explain.</summary>
    private const double MaxTolerance = 0.05;

    /// <summary>Weights that were rounded to 8 bits and stored as floats show that only by their equal values.</summary>
    private const double TolerancePerEqualPair = 0.002;

    /// <summary>The relative difference that computing a setting in another precision can explain.</summary>
    private const double SettingTolerance = 1e-6;

    /// <summary>The length of a name up to which all fingerprints fit into one message.</summary>
    private const int MaxNameLength = 150;

    /// <summary>Sketches may differ by chance, so it takes this many samples to make other data. One other label is enough.</summary>
    private const int MinDifferentSketches = 3;

    /// <summary>For a field of the data, the sketch of each sample.</summary>
    public ulong[] Sketches { get; init; } = [];

    /// <summary>For frozen weights, the relative error that their quantization may have caused; otherwise, 0.</summary>
    public float QuantizationError { get; init; }

    public (FingerprintKind, string) Key => (Kind, Name);

    public bool IsData => Kind is FingerprintKind.Labels or FingerprintKind.Tokens or FingerprintKind.Numbers;

    /// <summary>Whether trained weights mean something else if it differs: the base model does, and the scale of a LoRA.</summary>
    public bool DefinesModel => Kind == FingerprintKind.FrozenWeights || Name.StartsWith("lora_alpha", StringComparison.Ordinal);

    /// <summary>Whether it can tell experiments apart. Weights with few distinct values have an unknown quantization.</summary>
    public bool IsComparable => Name.Length <= MaxNameLength && Values.Length + Sketches.Length <= MaxCount && Values.All(float.IsFinite)
        && (Kind != FingerprintKind.FrozenWeights || QuantizationError > 0 || Values.Distinct().Count() > MaxCount / 2);

    /// <summary>Returns the fingerprint of one of Dpwa's settings, whose value is null if the user has not set it.</summary>
    public static Fingerprint OfSetting(string name, double? value) =>
        new(FingerprintKind.Setting, name, value is null ? [] : [(float)value]);

    /// <summary>Converts an untrusted list. It skips the kinds of later versions, with which this one has nothing to compare.</summary>
    public static Fingerprint[] From(IReadOnlyCollection<Schema.Fingerprint> all)
    {
        Untrusted.Require(all.Count <= MaxCount && all.All(one => one.Values.Count + one.Sketches.Count <= MaxCount));
        return
        [
            .. from one in all
               where Enum.IsDefined(one.Kind)
               select new Fingerprint((FingerprintKind)one.Kind, one.Name, [.. one.Values])
               {
                   Sketches = [.. one.Sketches],
                   QuantizationError = one.QuantizationError,
               },
        ];
    }

    public Schema.Fingerprint ToSchema() => new()
    {
        Kind = (Schema.FingerprintKind)Kind,
        Name = Name,
        Values = { Values },
        Sketches = { Sketches },
        QuantizationError = QuantizationError,
    };

    /// <summary>Returns a phrase that names the difference from the run's fingerprint; null if there is none.</summary>
    public string? DifferenceFrom(Fingerprint run)
    {
        string name = UntrustedText.Printable(Wording.Current.NameOfSetting(Name));
        if (Kind == FingerprintKind.FrozenWeights)
        {
            double distance = Norm(Values.Zip(run.Values, (own, theirs) => own - theirs));
            double tolerance = Math.Max(ToleranceOfWeights(), run.ToleranceOfWeights());
            return distance <= tolerance * Math.Max(Norm(Values), Norm(run.Values)) ? null : $"its frozen weights ({name})";
        }

        if (IsData)
        {
            int different = CountDifferentSamples(run);
            int compared = Math.Min(Sketches.Length, run.Sketches.Length);
            bool isOtherData = different >= (Kind == FingerprintKind.Labels ? 1 : MinDifferentSketches);
            string field = name.Any(char.IsLetter) ? $"'{name}'" : $"sample{name}";
            return isOtherData ? $"its data ({field} in {different} of {compared} samples)" : null;
        }

        if (Values.Length == run.Values.Length && Values.Zip(run.Values).All(pair => IsClose(pair.First, pair.Second)))
            return null;
        return $"its {name} ({Format(Values)} instead of {Format(run.Values)})";
    }

    /// <summary>Returns the factor, at least 1, by which the two differ at most. It is infinite if only one of them has a value.</summary>
    public double RatioTo(Fingerprint other)
    {
        if (Kind == FingerprintKind.Batch && Values is [var samples, var batches] && other.Values is [var theirSamples, var theirBatches])
            return Math.Max(Ratio(samples, theirSamples), Ratio(samples / batches, theirSamples / theirBatches));
        if (Values.Length != other.Values.Length)
            return double.PositiveInfinity;
        return Values.Zip(other.Values, Ratio).DefaultIfEmpty(1).Max();
    }

    private double ToleranceOfWeights()
    {
        int equalPairs = Values.CountBy(value => value).Sum(equal => equal.Value * (equal.Value - 1) / 2);
        return Math.Min(MinTolerance + TolerancePerEqualPair * equalPairs, MaxTolerance) + QuantizationError;
    }

    private int CountDifferentSamples(Fingerprint run) => Kind switch
    {
        FingerprintKind.Tokens => TokenSketch.CountDifferent(Sketches, run.Sketches),
        FingerprintKind.Numbers => NumberSketch.CountDifferent(Sketches, run.Sketches),
        _ => Sketches.Zip(run.Sketches).Count(pair => pair.First != pair.Second),
    };

    private static double Ratio(float one, float other) => one == other ? 1 : Math.Max(Math.Abs(one / other), Math.Abs(other / one));

    private static bool IsClose(float one, float other) =>
        Math.Abs(one - other) <= SettingTolerance * Math.Max(Math.Abs(one), Math.Abs(other));

    private static double Norm(IEnumerable<float> values) => Math.Sqrt(values.Sum(value => (double)value * value));

    private static string Format(float[] values) =>
        values is [] ? "the default" : string.Join(", ", values.Select(value => Invariant($"{value:g}")));
}
