using System.Globalization;
using System.Runtime.InteropServices;

namespace Dpwa.Cluster.Membership;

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
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct RunTerms(DataKind Data, LengthUnit Unit, long Samples, double Length)
{
    /// <summary>Returns true if both workers have a plan, and their terms differ; otherwise, false.</summary>
    public bool ConflictWith(in RunTerms other) => Data != DataKind.None && other.Data != DataKind.None && this != other;

    /// <summary>
    /// Describes the first setting in which a peer differs, as the rest of a sentence that starts with the peer's name.
    /// </summary>
    public string DifferenceOf(in RunTerms peer) =>
        Data != peer.Data ? $"{peer.DataInWords}, but this worker {DataInWords}"
        : Samples != peer.Samples ? Invariant($"has a dataset of {peer.Samples:N0} samples, but this worker has {Samples:N0}")
        : $"trains for {peer.LengthInWords}, but this worker trains for {LengthInWords}";

    private string LengthInWords =>
        Invariant($"{Length:#,0.###} {(Unit == LengthUnit.Epochs ? "epoch" : "step")}{(Length == 1 ? "" : "s")}");

    private string DataInWords => Data switch
    {
        DataKind.Divided => "shards a common dataset",
        DataKind.Stream => "shards a common stream",
        DataKind.Own => "trains on its own dataset",
        _ => "selects its own samples",
    };

    private static string Invariant(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
