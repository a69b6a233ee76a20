using System.Runtime.InteropServices;
using Dpwa.Transport.Wire;
using static System.FormattableString;

namespace Dpwa.Run.StateTransfer;

/// <summary>The kind of a <see cref="Fingerprint"/>. The values are part of the protocol and of the C interface.</summary>
internal enum FingerprintKind
{
    /// <summary>Consecutive elements of a frozen matrix.</summary>
    FrozenWeights,

    LearningRate,

    /// <summary>Another initial setting of the optimizer.</summary>
    Setting,

    /// <summary>The batch size and the accumulation. They may differ, and then excuse another learning rate.</summary>
    Batch,
}

/// <summary>A sample of something that defines an experiment. Workers compare those with the same kind and name.</summary>
internal sealed record Fingerprint(FingerprintKind Kind, string Name, float[] Values)
{
    /// <summary>The maximum number of fingerprints of a run, and of values in one.</summary>
    public const int MaxCount = 64;

    /// <summary>The relative distance that rounding to 8 bits, or computing on another device, can explain.</summary>
    private const double Tolerance = 0.05;

    public (FingerprintKind, string) Key => (Kind, Name);

    /// <summary>Whether it can tell experiments apart. Weights with few distinct values are constant or coarsely quantized.</summary>
    public bool IsComparable => Values.Length <= MaxCount && Values.All(float.IsFinite)
        && (Kind != FingerprintKind.FrozenWeights || Values.Distinct().Count() > MaxCount / 2);

    public static Fingerprint Read(ref WireReader reader)
    {
        var kind = (FingerprintKind)reader.Number((long)FingerprintKind.Batch);
        string name = reader.Text();
        int count = (int)reader.Number(MaxCount);
        return new(kind, name, [.. MemoryMarshal.Cast<byte, float>(reader.Take(sizeof(float) * count))]);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number((long)Kind);
        writer.Text(Name);
        writer.Number(Values.Length);
        writer.Bytes(MemoryMarshal.AsBytes(Values.AsSpan()));
    }

    /// <summary>Returns a phrase that names the difference from the run's fingerprint; null if there is none.</summary>
    public string? DifferenceFrom(Fingerprint run)
    {
        if (Kind == FingerprintKind.FrozenWeights)
        {
            double distance = Norm(Values.Zip(run.Values, (own, theirs) => own - theirs));
            return distance <= Tolerance * Norm(run.Values) ? null : $"its frozen weights ({Name})";
        }

        if (Values.SequenceEqual(run.Values))
            return null;
        return $"its {Name} ({Format(Values)} instead of {Format(run.Values)})";
    }

    private static double Norm(IEnumerable<float> values) => Math.Sqrt(values.Sum(value => (double)value * value));

    private static string Format(float[] values) =>
        values is [] ? "none" : string.Join(", ", values.Select(value => Invariant($"{value:g}")));
}
