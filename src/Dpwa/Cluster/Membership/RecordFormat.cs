using System.Buffers;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Membership;

/// <summary>The record as a heartbeat carries it.</summary>
/// <param name="Entries">The entries, each with the sender's ticks since the last sign of life of its worker. For a dead worker, that is
/// <see cref="FailureDetector.Dead"/> plus its <see cref="FailureCause"/>.</param>
/// <param name="Stop">The explicit end of the run, if there is one.</param>
/// <param name="Saved">The best final model that is known to be saved, or null.</param>
internal sealed record RecordMessage(IReadOnlyList<(WorkerEntry Entry, int Silence)> Entries, StopRequest? Stop, SavedResult? Saved)
{
    /// <summary>The time since the first worker of the run was started.</summary>
    public TimeSpan Age { get; init; }

    public WriterState? Writer { get; init; }
}

/// <summary>Encodes and decodes a <see cref="RecordMessage"/>.</summary>
internal static class RecordFormat
{
    /// <summary>The maximum number of entries.</summary>
    public const int MaxEntries = 128;

    /// <summary>The maximum size of a <see cref="Seal"/>.</summary>
    public const int SealBytes = 32;

    /// <summary>The maximum length of a reason or a path. Longer strings are truncated at the start.</summary>
    private const int MaxText = 190;

    /// <summary>The maximum length of a host name, in ASCII characters.</summary>
    public const int MaxHost = 32;

    /// <summary>The maximum sizes of an entry with the longest name, and of all that follows the entries.</summary>
    private const int MaxEntryBytes = 402 + MaxHost + SealBytes, MaxEndBytes = 2600 + WriterState.MaxLength;
    private const long MaxCount = 1L << 53, MaxMilliseconds = 1L << 40;
    private const int StoppedWaitingBit = 1, SavesBit = 2, HasRanksBit = 4, StalledBit = 8, HasHashesBit = 16, HoldsModelBit = 32;
    private const int HasDetailsBit = 64, Stages = (int)RunStage.Left + 1;
    private const int HasStopBit = 1, HasSavedBit = 2, HasWriterBit = 4;

    /// <summary>A full record with the longest names has no room for the details, which no worker needs to end its run.</summary>
    public static byte[] Encode(RecordMessage record) =>
        Encode(record, hasDetails: true) is { Length: <= Envelope.MaxContent - byte.MaxValue } bytes ? bytes : Encode(record, false);

    private static byte[] Encode(RecordMessage record, bool hasDetails)
    {
        byte[] bytes = ArrayPool<byte>.Shared.Rent(MaxEndBytes + record.Entries.Count * MaxEntryBytes);
        var writer = new WireWriter(bytes);
        writer.Number(record.Entries.Count);
        foreach ((WorkerEntry entry, int silence) in record.Entries)
        {
            Write(ref writer, entry, hasDetails);
            writer.Number(silence);
        }

        Write(ref writer, record.Age);
        WriterState? state = hasDetails ? record.Writer : null;
        writer.Number(
            (record.Stop is null ? 0 : HasStopBit) | (record.Saved is null ? 0 : HasSavedBit) | (state is null ? 0 : HasWriterBit));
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

        if (state is not null)
        {
            writer.Fixed(state.Progress);
            writer.Number(Math.Min(state.Revision, MaxCount));
            writer.Text(state.Text);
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
            entries[i] = (ReadEntry(ref reader), (int)reader.Number(FailureDetector.Dead + (int)FailureCause.Lost));
        TimeSpan age = ReadTime(ref reader);
        long bits = reader.Number(HasStopBit | HasSavedBit | HasWriterBit);
        StopRequest? stop = (bits & HasStopBit) == 0 ? null : new(ReadName(ref reader), reader.Text());
        SavedResult? saved = (bits & HasSavedBit) == 0 ? null : ReadSaved(ref reader);
        WriterState? state = (bits & HasWriterBit) == 0 ? null : new(reader.Fixed<double>(), reader.Number(MaxCount), reader.RawText());
        return reader.IsComplete && state is not { IsValid: false } ? new(entries, stop, saved) { Age = age, Writer = state } : null;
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

    private static void Write(ref WireWriter writer, TimeSpan time) =>
        writer.Number(Math.Clamp((long)time.TotalMilliseconds, 0, MaxMilliseconds));

    private static TimeSpan ReadTime(ref WireReader reader) => TimeSpan.FromMilliseconds(reader.Number(MaxMilliseconds));

    private static string ReadHost(ref WireReader reader)
    {
        string host = reader.Text();
        return reader.Require(host.Length <= MaxHost && host.All(char.IsAscii)) ? host : "";
    }

    private static void Write(ref WireWriter writer, WorkerEntry entry, bool hasDetails)
    {
        writer.Text(entry.Name);
        writer.Number(entry.Rank);
        writer.Number(
            (entry.HasStoppedWaiting ? StoppedWaitingBit : 0) | (entry.Saves ? SavesBit : 0) | (entry.Ranks > 1 ? HasRanksBit : 0)
            | (entry.IsStalled ? StalledBit : 0) | (entry.Data != default ? HasHashesBit : 0) | (entry.HoldsModel ? HoldsModelBit : 0)
            | (hasDetails ? HasDetailsBit : 0));
        if (entry.Ranks > 1)
            writer.Number(entry.Ranks);
        writer.Fixed(entry.Incarnation);
        writer.Number(Math.Min(entry.Heartbeat, MaxCount));
        writer.Number((long)entry.Stage + Stages * entry.Abstentions);
        writer.Number(entry.Reach);
        Write(ref writer, entry.Seal);
        writer.Number(Math.Min(entry.Steps, MaxCount));
        writer.Number(Math.Min(entry.Samples, MaxCount));
        writer.Number(entry.OwnSamples);
        writer.Number(Math.Min(entry.BytesSent, MaxCount));
        if (entry.Data != default)
            writer.Fixed(entry.Data);
        if (!hasDetails)
            return;
        writer.Text(entry.Host);
        Write(ref writer, entry.TrainingTime);
        writer.Number(entry.Recency);
    }

    private static WorkerEntry ReadEntry(ref WireReader reader)
    {
        string name = ReadName(ref reader);
        int rank = (int)reader.Number(int.MaxValue);
        long bits = reader.Number(StoppedWaitingBit | SavesBit | HasRanksBit | StalledBit | HasHashesBit | HoldsModelBit | HasDetailsBit);
        int ranks = (bits & HasRanksBit) == 0 ? 1 : (int)reader.Number(DpwaOptions.MaxRanks);
        reader.Require(ranks > 0);
        ulong incarnation = reader.Fixed<ulong>();
        long heartbeat = reader.Number(MaxCount);
        (long abstentions, long stage) = Math.DivRem(reader.Number(sbyte.MaxValue), Stages);
        var entry = new WorkerEntry(name, rank)
        {
            Ranks = ranks,
            HasStoppedWaiting = (bits & StoppedWaitingBit) != 0,
            Saves = (bits & SavesBit) != 0,
            IsStalled = (bits & StalledBit) != 0,
            HoldsModel = (bits & HoldsModelBit) != 0,
            Incarnation = incarnation,
            Heartbeat = heartbeat,
            Stage = (RunStage)stage,
            Abstentions = (int)abstentions,
            Reach = (int)reader.Number(int.MaxValue),
            Seal = ReadSeal(ref reader),
            Steps = reader.Number(MaxCount),
            Samples = reader.Number(MaxCount),
            OwnSamples = reader.Number(MaxCount),
            BytesSent = reader.Number(MaxCount),
            Data = (bits & HasHashesBit) == 0 ? default : reader.Fixed<DataHashes>(),
        };
        return (bits & HasDetailsBit) == 0 ? entry : entry with
        {
            Host = ReadHost(ref reader),
            TrainingTime = ReadTime(ref reader),
            Recency = reader.Number(MaxCount),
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
