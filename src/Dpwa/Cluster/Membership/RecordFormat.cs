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

    /// <summary>The number of final models that a record passes on, and the maximum size of each.</summary>
    private const int MaxAnnounced = 3, MaxAnnouncedBytes = 60 + 14 * MaxEntries;

    /// <summary>The maximum length of a reason or a path. Longer strings are truncated at the start.</summary>
    private const int MaxText = 186;

    /// <summary>The maximum length of a host name, in ASCII characters.</summary>
    public const int MaxHost = 32;

    /// <summary>The maximum sizes of an entry with the longest name, and of all that follows the entries.</summary>
    private const int MaxEntryBytes = 402 + MaxHost, MaxEndBytes = 2600 + WriterState.MaxLength + MaxAnnounced * MaxAnnouncedBytes;
    private const long MaxCount = 1L << 53, MaxMilliseconds = 1L << 40;
    private const int StoppedWaitingBit = 1, AnnouncesBit = 2, HasRanksBit = 4, StalledBit = 8, HasHashesBit = 16, HoldsModelBit = 32;
    private const int HasDetailsBit = 64;
    private const int HasStopBit = 1, HasSavedBit = 2, HasWriterBit = 4;

    /// <summary>A full record with the longest names has no room for the details, which no worker needs to end its run.</summary>
    public static byte[] Encode(RecordMessage record) =>
        Encode(record, hasDetails: true) is { Length: <= Envelope.MaxContent - byte.MaxValue } bytes ? bytes : Encode(record, false);

    private static byte[] Encode(RecordMessage record, bool hasDetails)
    {
        byte[] bytes = ArrayPool<byte>.Shared.Rent(MaxEndBytes + record.Entries.Count * MaxEntryBytes);
        var writer = new WireWriter(bytes);
        writer.Number(record.Entries.Count);
        List<WorkerEntry> authors = [.. record.Entries.Where(one => one.Entry.Announced is not null)
            .OrderBy(one => (one.Silence >= FailureDetector.Dead, one.Entry.Stage)).Select(one => one.Entry)
            .Take(hasDetails ? MaxAnnounced : 1)];
        foreach ((WorkerEntry entry, int silence) in record.Entries)
        {
            Write(ref writer, entry, authors.Remove(entry) ? entry.Announced : null, hasDetails);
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
            saved.Model.Write(ref writer);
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

    private static void Write(ref WireWriter writer, FinalModel final)
    {
        final.Id.Write(ref writer);
        writer.Number(Math.Clamp(final.Samples.Planned, 0, MaxCount));
        writer.Number(Math.Min(final.Samples.Read, MaxCount));
        writer.Number(Math.Min(final.Shares.Count, MaxEntries));
        foreach ((ulong worker, FinalShare share) in final.Shares.OrderBy(one => one.Value == default).Take(MaxEntries))
        {
            writer.Fixed(worker);
            writer.Number((long)share.Contribution);
            writer.Number(Math.Min(share.MissingSteps, uint.MaxValue));
        }

        Write(ref writer, final.Totals.Duration);
        Write(ref writer, final.Totals.MergeTime);
        writer.Fixed(final.Totals.Loss);
        writer.Fixed(final.MissingShare);
    }

    private static FinalModel ReadFinal(ref WireReader reader)
    {
        var final = new FinalModel(FinalId.Read(ref reader), (reader.Number(MaxCount), reader.Number(MaxCount)), []);
        for (long left = reader.Number(MaxEntries); left > 0; left--)
        {
            ulong worker = reader.Fixed<ulong>();
            final.Shares[worker] = new((Contribution)reader.Number((long)Contribution.Published), reader.Number(uint.MaxValue));
        }

        var totals = new FinalTotals(ReadTime(ref reader), ReadTime(ref reader), reader.Fixed<double>());
        double missing = reader.Fixed<double>();
        reader.Require(missing is >= 0 and <= 1);
        return final with { Totals = totals, MissingShare = missing };
    }

    /// <summary>Reads the name of a worker. Names are short, so a full record fits into an attachment.</summary>
    private static string ReadName(ref WireReader reader)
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

    private static void Write(ref WireWriter writer, WorkerEntry entry, FinalModel? final, bool hasDetails)
    {
        writer.Text(entry.Name);
        writer.Number(entry.Rank);
        writer.Number(
            (entry.HasStoppedWaiting ? StoppedWaitingBit : 0) | (final is null ? 0 : AnnouncesBit) | (entry.Ranks > 1 ? HasRanksBit : 0)
            | (entry.IsStalled ? StalledBit : 0) | (entry.Data != default ? HasHashesBit : 0) | (entry.HoldsModel ? HoldsModelBit : 0)
            | (hasDetails ? HasDetailsBit : 0));
        if (entry.Ranks > 1)
            writer.Number(entry.Ranks);
        writer.Fixed(entry.Incarnation);
        writer.Number(Math.Min(entry.Heartbeat, MaxCount));
        writer.Number((long)entry.Stage);
        writer.Number(entry.Accepted);
        writer.Number(entry.KnownSaves);
        if (final is not null)
            Write(ref writer, final);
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
        writer.Number(Math.Clamp(entry.Resets + 1, 0, ushort.MaxValue));
        if (entry.OwnSamples > 0)
            writer.Number(Math.Min(entry.DiscardedSamples, MaxCount));
    }

    private static WorkerEntry ReadEntry(ref WireReader reader)
    {
        string name = ReadName(ref reader);
        int rank = (int)reader.Number(int.MaxValue);
        long bits = reader.Number(2 * HasDetailsBit - 1);
        int ranks = (bits & HasRanksBit) == 0 ? 1 : (int)reader.Number(DpwaOptions.MaxRanks);
        reader.Require(ranks > 0);
        var entry = new WorkerEntry(name, rank)
        {
            Ranks = ranks,
            HasStoppedWaiting = (bits & StoppedWaitingBit) != 0,
            IsStalled = (bits & StalledBit) != 0,
            HoldsModel = (bits & HoldsModelBit) != 0,
            Incarnation = reader.Fixed<ulong>(),
            Heartbeat = reader.Number(MaxCount),
            Stage = (RunStage)reader.Number((long)RunStage.Left),
            Accepted = (uint)reader.Number(uint.MaxValue),
            KnownSaves = (int)reader.Number(SavedResult.MaxSaves),
            Announced = (bits & AnnouncesBit) == 0 ? null : ReadFinal(ref reader),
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
            Resets = (int)reader.Number(ushort.MaxValue) - 1,
            DiscardedSamples = entry.OwnSamples > 0 ? reader.Number(MaxCount) : 0,
        };
    }

    private static SavedResult ReadSaved(ref WireReader reader)
    {
        var saved = new SavedResult(
            FinalId.Read(ref reader), ReadName(ref reader), reader.Text(), new uint[reader.Number(SavedResult.MaxSaves)]);
        foreach (ref uint save in saved.Saves.AsSpan())
            save = reader.Fixed<uint>();
        return saved;
    }

    private static string Shortened(string text) => text.Length <= MaxText ? text : $"…{text[^(MaxText - 1)..]}";
}
