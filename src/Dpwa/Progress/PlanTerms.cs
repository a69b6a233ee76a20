using System.Runtime.InteropServices;
using Dpwa.Monitoring;
using Dpwa.Transport.Wire;
using static System.FormattableString;

namespace Dpwa.Progress;

/// <summary>How the workers of a run get their data. The values are part of the protocol.</summary>
internal enum DataKind : byte
{
    /// <summary>The program has no plan: it only calls <c>UpdateSend</c> and <c>UpdateWait</c>.</summary>
    None,

    /// <summary>All workers have the same data set, and divide it.</summary>
    Divided,

    /// <summary>Each worker has its own data set, of any size.</summary>
    Own,

    /// <summary>The program chooses its samples itself. The plan only counts them.</summary>
    Counted,

    /// <summary>All workers have the same stream, and divide it. Its length is known once a worker has reached its end.</summary>
    Stream,
}

/// <summary>The unit of a run's length. The values are part of the protocol.</summary>
internal enum LengthUnit : byte
{
    Steps,
    Epochs,
}

/// <summary>The settings that all workers of a run must share, besides the model. Every message carries them.</summary>
/// <param name="Data">How the workers get their data.</param>
/// <param name="Unit">The unit of <paramref name="Length"/>.</param>
/// <param name="Samples">The size of divided data, or the size that a stream declares; otherwise, 0.</param>
/// <param name="Length">The number of epochs, or of steps per worker.</param>
/// <param name="BatchedItems">
/// With divided data, the size of the data set if <paramref name="Samples"/> counts whole batches, or -1 if it has none; otherwise, 0.
/// </param>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct PlanTerms(DataKind Data, LengthUnit Unit, long Samples, double Length, long BatchedItems = 0)
{
    /// <summary>The fraction by which two estimates of one length can differ.</summary>
    private const double Tolerance = 0.05;

    public static PlanTerms From(Schema.RunTerms? fields)
    {
        if (fields is null)
            return default;
        var data = (DataKind)Untrusted.Known(fields.Data);
        return new PlanTerms(data, (LengthUnit)Untrusted.Known(fields.Unit), fields.Samples, fields.Length, fields.BatchedItems);
    }

    public Schema.RunTerms ToSchema() => new()
    {
        Data = (Schema.DataKind)Data,
        Unit = (Schema.LengthUnit)Unit,
        Samples = Samples,
        Length = Length,
        BatchedItems = BatchedItems,
    };

    /// <summary>Returns true if both workers have a plan, and their terms differ; otherwise, false.</summary>
    public bool ConflictWith(in PlanTerms other) => Data != DataKind.None && other.Data != DataKind.None && !Match(other);

    /// <summary>Returns true if the terms are equal except for estimates; otherwise, false.</summary>
    public bool Match(in PlanTerms other) => HaveDataOf(other) && HaveLengthOf(other);

    /// <summary>Returns true if both workers get their data in the same way, and its size matches; otherwise, false.</summary>
    public bool HaveDataOf(in PlanTerms other)
    {
        if (Data != other.Data || BatchedItems != other.BatchedItems)
            return false;
        return Samples == other.Samples || IsNear(Samples, other.Samples);
    }

    /// <summary>
    /// Describes the first setting in which a peer differs, as the rest of a sentence that starts with the peer's name.
    /// </summary>
    public string DifferenceOf(in PlanTerms peer)
    {
        if (Data != peer.Data)
            return $"{peer.DataInWords}, but this worker {DataInWords}";
        if (!HaveDataOf(peer))
            return $"has a dataset of {peer.SizeInWords()}, but this worker has {SizeInWords()}{AdviceOnSize(peer)}";
        return $"trains for {peer.LengthInWords()}, but this worker trains for {LengthInWords()}";
    }

    /// <summary>A sampler that packs shuffled samples can only estimate its batches, and programs derive their steps from that.</summary>
    private bool IsEstimate => BatchedItems > 0 && BatchedItems != Samples;

    private string DataInWords => Data switch
    {
        DataKind.Divided => "shards a common dataset",
        DataKind.Stream => "shards a common stream",
        DataKind.Own => "trains on its own dataset",
        _ => "selects its own samples",
    };

    /// <summary>Returns the size of the data, such as "1,000 samples".</summary>
    private string SizeInWords()
    {
        if (BatchedItems == 0)
            return Invariant($"{Samples:N0} samples");
        if (IsEstimate)
            return Invariant($"{BatchedItems:N0} samples in {Samples:N0} batches");
        return Invariant($"{Samples:N0} batches");
    }

    private string LengthInWords()
    {
        string unit = Unit == LengthUnit.Epochs ? "epoch" : "step";
        return Length == 1 ? $"1 {unit}" : Invariant($"{Length:#,0.###} {unit}s");
    }

    /// <summary>When several processes pack the samples, each leaves a remainder, so their number changes the size slightly.</summary>
    private string AdviceOnSize(in PlanTerms peer)
    {
        bool isSlight = Math.Abs(Samples - peer.Samples) <= Tolerance * Samples;
        return isSlight ? Wording.Current.AdviceOnDataSize : "";
    }

    private bool HaveLengthOf(in PlanTerms other)
    {
        if (Unit != other.Unit)
            return false;
        if (Length == other.Length)
            return true;
        return Unit == LengthUnit.Steps && IsNear(Length, other.Length);
    }

    private bool IsNear(double one, double other) => IsEstimate && Math.Abs(one - other) <= Math.Ceiling(Tolerance * Math.Min(one, other));
}
