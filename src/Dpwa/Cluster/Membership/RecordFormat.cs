using System.Buffers;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Membership;

/// <summary>The record as a heartbeat carries it.</summary>
/// <param name="Entries">The entries, each with the sender's ticks since the last sign of life of its worker. For a dead worker, that is
/// <see cref="FailureDetector.Dead"/> plus its <see cref="Fate"/>.</param>
/// <param name="Stop">The explicit end of the run, if there is one.</param>
/// <param name="Saved">The best final model that is known to be saved, or null.</param>
internal sealed record RecordMessage(IReadOnlyList<(WorkerEntry Entry, int Silence)> Entries, StopRequest? Stop, SavedResult? Saved);

/// <summary>Encodes and decodes a <see cref="RecordMessage"/>.</summary>
internal static class RecordFormat
{
    /// <summary>The maximum number of entries.</summary>
    public const int MaxEntries = 128;

    /// <summary>The maximum size of a <see cref="Seal"/>.</summary>
    public const int SealBytes = 32;

    /// <summary>The maximum length of a reason or a path. Longer strings are truncated at the start.</summary>
    private const int MaxText = 200;

    /// <summary>The maximum sizes of an entry with the longest name, and of the stop and the saved result together.</summary>
    private const int MaxEntryBytes = 379 + SealBytes, MaxEndBytes = 2560;
    private const long MaxCount = 1L << 53;
    private const int StoppedWaitingBit = 1, SavesBit = 2, HasRanksBit = 4, StalledBit = 8, HasHashesBit = 16;
    private const int HasStopBit = 1, HasSavedBit = 2;

    public static byte[] Encode(RecordMessage record)
    {
        byte[] bytes = ArrayPool<byte>.Shared.Rent(MaxEndBytes + record.Entries.Count * MaxEntryBytes);
        var writer = new WireWriter(bytes);
        writer.Number(record.Entries.Count);
        foreach ((WorkerEntry entry, int silence) in record.Entries)
        {
            Write(ref writer, entry);
            writer.Number(silence);
        }

        writer.Number((record.Stop is null ? 0 : HasStopBit) | (record.Saved is null ? 0 : HasSavedBit));
        if (record.Stop is { } stop)
        {
            writer.Text(stop.Worker);
            writer.Text(Shortened(stop.Reason));
        }

        if (record.Saved is { } saved)
        {
            Write(ref writer, saved.Seal);
            writer.Text(saved.Worker);
            writer.Text(Shortened(saved.Path));
            writer.Number(saved.Saves.Length);
            foreach (uint save in saved.Saves)
                writer.Fixed(save);
        }

        byte[] encoded = bytes[..writer.Length];
        ArrayPool<byte>.Shared.Return(bytes);
        return encoded;
    }

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static RecordMessage? TryDecode(ReadOnlySpan<byte> bytes)
    {
        var reader = new WireReader(bytes);
        var entries = new (WorkerEntry, int)[reader.Number(MaxEntries)];
        for (int i = 0; i < entries.Length; i++)
            entries[i] = (ReadEntry(ref reader), (int)reader.Number(FailureDetector.Dead + (int)Fate.Lost));
        long bits = reader.Number(HasStopBit | HasSavedBit);
        StopRequest? stop = (bits & HasStopBit) == 0 ? null : new(ReadName(ref reader), reader.Text());
        SavedResult? saved = (bits & HasSavedBit) == 0 ? null : ReadSaved(ref reader);
        return reader.IsComplete ? new(entries, stop, saved) : null;
    }

    public static void Write(ref WireWriter writer, in Seal seal)
    {
        writer.Number(seal.Contributors);
        if (!seal.Exists)
            return;
        writer.Fixed(seal.Progress);
        writer.Number(seal.MergeCollector);
        writer.Fixed(seal.Nonce);
        writer.Number(seal.EndsRun ? 1 : 0);
    }

    public static Seal ReadSeal(ref WireReader reader)
    {
        int workers = (int)reader.Number(int.MaxValue);
        Seal seal = workers == 0
            ? default
            : new(reader.Fixed<double>(), workers, (int)reader.Number(int.MaxValue), reader.Fixed<uint>(), reader.Number(1) == 1);
        return reader.Require(double.IsFinite(seal.Progress) && seal.Progress >= 0) ? seal : default;
    }

    /// <summary>Reads the name of a worker. Names are short, so a full record fits into an attachment.</summary>
    public static string ReadName(ref WireReader reader)
    {
        string name = reader.Text();
        return reader.Require(Configuration.TextRules.Name(name) is null) ? name : "";
    }

    private static void Write(ref WireWriter writer, WorkerEntry entry)
    {
        writer.Text(entry.Name);
        writer.Number(entry.Rank);
        writer.Number(
            (entry.HasStoppedWaiting ? StoppedWaitingBit : 0) | (entry.Saves ? SavesBit : 0) | (entry.Ranks > 1 ? HasRanksBit : 0)
            | (entry.IsStalled ? StalledBit : 0) | (entry.Data != default ? HasHashesBit : 0));
        if (entry.Ranks > 1)
            writer.Number(entry.Ranks);
        writer.Fixed(entry.Incarnation);
        writer.Number(Math.Min(entry.Heartbeat, MaxCount));
        writer.Number((long)entry.Stage);
        writer.Number(entry.Reach);
        Write(ref writer, entry.Seal);
        writer.Number(Math.Min(entry.Steps, MaxCount));
        writer.Number(Math.Min(entry.Samples, MaxCount));
        writer.Number(entry.OwnSamples);
        writer.Number(Math.Min(entry.BytesSent, MaxCount));
        if (entry.Data != default)
            writer.Fixed(entry.Data);
    }

    private static WorkerEntry ReadEntry(ref WireReader reader)
    {
        (string name, int rank) = (ReadName(ref reader), (int)reader.Number(int.MaxValue));
        long bits = reader.Number(StoppedWaitingBit | SavesBit | HasRanksBit | StalledBit | HasHashesBit);
        int ranks = (bits & HasRanksBit) == 0 ? 1 : (int)reader.Number(DpwaOptions.MaxRanks);
        reader.Require(ranks > 0);
        return new(name, rank)
        {
            Ranks = ranks,
            HasStoppedWaiting = (bits & StoppedWaitingBit) != 0,
            Saves = (bits & SavesBit) != 0,
            IsStalled = (bits & StalledBit) != 0,
            Incarnation = reader.Fixed<ulong>(),
            Heartbeat = reader.Number(MaxCount),
            Stage = (RunStage)reader.Number((long)RunStage.Left),
            Reach = (int)reader.Number(int.MaxValue),
            Seal = ReadSeal(ref reader),
            Steps = reader.Number(MaxCount),
            Samples = reader.Number(MaxCount),
            OwnSamples = reader.Number(MaxCount),
            BytesSent = reader.Number(MaxCount),
            Data = (bits & HasHashesBit) == 0 ? default : reader.Fixed<DataHashes>(),
        };
    }

    private static SavedResult ReadSaved(ref WireReader reader)
    {
        var saved = new SavedResult(
            ReadSeal(ref reader), ReadName(ref reader), reader.Text(), new uint[reader.Number(SavedResult.MaxSaves)]);
        foreach (ref uint save in saved.Saves.AsSpan())
            save = reader.Fixed<uint>();
        return saved;
    }

    private static string Shortened(string text) => text.Length <= MaxText ? text : $"…{text[^(MaxText - 1)..]}";
}
