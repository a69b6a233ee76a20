using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Ending;

/// <summary>The metadata of a final model, which is sent with it.</summary>
/// <param name="Seal">Its identity.</param>
/// <param name="Contributors">The workers whose last models are in the mean.</param>
/// <param name="Outliers">The workers whose models were left out as outliers.</param>
/// <param name="Stale">The workers whose models were left out as stale.</param>
internal sealed record SealedModel(
    Seal Seal, IReadOnlyList<string> Contributors, IReadOnlyList<string> Outliers, IReadOnlyList<string> Stale)
{
    /// <summary>The work that the model contains. Like <see cref="IsSparse"/>, it is sent in the <see cref="SealMessage"/>.</summary>
    public Ledger Ledger { get; init; } = new();

    /// <summary>Whether the model is built on a common anchor, and so includes the published updates of all workers.</summary>
    public bool IsSparse { get; init; }

    /// <summary>Returns the maximum size of the encoding in bytes, for a number of workers.</summary>
    public static long MaxBytes(int workers) => 4096 + 300L * workers;

    /// <summary>Returns true if the collector has seen the model of a worker; otherwise, false.</summary>
    public bool HasJudged(string worker) => Contributors.Concat(Outliers).Concat(Stale).Contains(worker);

    public byte[] Encode()
    {
        IReadOnlyList<string>[] lists = [Contributors, Outliers, Stale];
        int ofNames = lists.Sum(names => WireWriter.MaxNumber + names.Sum(WireWriter.MaxBytes));
        byte[] bytes = new byte[RecordFormat.SealBytes + ofNames];
        var writer = new WireWriter(bytes);
        RecordFormat.Write(ref writer, Seal);
        foreach (IReadOnlyList<string> names in lists)
        {
            writer.Number(names.Count);
            foreach (string name in names)
                writer.Text(name);
        }

        return bytes[..writer.Length];
    }

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static SealedModel? TryDecode(ReadOnlySpan<byte> bytes)
    {
        var reader = new WireReader(bytes);
        var model = new SealedModel(
            RecordFormat.ReadSeal(ref reader), ReadNames(ref reader, bytes.Length), ReadNames(ref reader, bytes.Length),
            ReadNames(ref reader, bytes.Length));
        return reader.IsComplete && model.Seal.Exists && model.Contributors.Count > 0 ? model : null;
    }

    private static List<string> ReadNames(ref WireReader reader, int max)
    {
        List<string> names = [];
        for (long left = reader.Number(max); left > 0 && !reader.HasFailed; left--)
            names.Add(RecordFormat.ReadName(ref reader));
        return names;
    }
}
