using System.Buffers;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>The membership table as a heartbeat carries it.</summary>
/// <param name="Entries">The entries, each with the sender's ticks since the last sign of life of its worker. For a dead worker, that is
/// <see cref="FailureDetector.Dead"/> plus its <see cref="FailureCause"/>.</param>
/// <param name="Stop">The explicit end of the run, if there is one.</param>
/// <param name="Saved">The best final model that is known to be saved, or null.</param>
internal sealed record MembershipMessage(IReadOnlyList<(WorkerEntry Entry, int Silence)> Entries, StopRequest? Stop, SavedResult? Saved)
{
    /// <summary>The time since the first worker of the run was started.</summary>
    public TimeSpan Age { get; init; }

    public MainState? MainState { get; init; }
}

/// <summary>Encodes and decodes a <see cref="MembershipMessage"/>.</summary>
/// <remarks>
/// Each writing method has a reading one with the fields in the same order. The reader rejects numbers above their limits, so
/// the writer clamps the counts. An invalid field does not throw: it marks the <see cref="WireReader"/> as failed, which is
/// checked once at the end.
/// </remarks>
internal static class MembershipFormat
{
    /// <summary>The maximum number of entries.</summary>
    public const int MaxEntries = 128;

    /// <summary>The number of final models that a membership table passes on.</summary>
    private const int MaxAnnounced = 3;

    /// <summary>The maximum size of the description of a final model.</summary>
    private const int MaxAnnouncedBytes = 60 + 14 * MaxEntries;

    /// <summary>The maximum length of a reason or a path. Longer strings are truncated at the start.</summary>
    private const int MaxText = 186;

    /// <summary>The maximum length of a host name, in ASCII characters.</summary>
    public const int MaxHost = 32;

    /// <summary>The maximum size of an entry with the longest name.</summary>
    private const int MaxEntryBytes = 402 + MaxHost;

    /// <summary>The maximum size of everything else in a membership table.</summary>
    private const int MaxEndBytes = 2600 + MainState.MaxLength + MaxAnnounced * MaxAnnouncedBytes;

    /// <summary>The limit of all counts, such as steps, samples and bytes.</summary>
    private const long MaxCount = 1L << 53;

    /// <summary>The limit of all durations: about 35 years.</summary>
    private const long MaxMilliseconds = 1L << 40;

    /// <summary>The flags of an entry. Most say which of its optional fields follow.</summary>
    [Flags]
    private enum EntryBits
    {
        None = 0,
        StoppedWaiting = 1,
        Announces = 2,
        HasRanks = 4,
        Stalled = 8,
        HasHashes = 16,
        HoldsModel = 32,
        HasDetails = 64,
        All = 127,
    }

    /// <summary>The optional sections that follow the entries.</summary>
    [Flags]
    private enum Sections
    {
        None = 0,
        Stop = 1,
        Saved = 2,
        MainState = 4,

        /// <summary>This is no section, but <see cref="StopRequest.Suspends"/>.</summary>
        StopSuspends = 8,
        All = 15,
    }

    /// <summary>Encodes a membership table so that it fits into one message.</summary>
    public static byte[] Encode(MembershipMessage message)
    {
        byte[] detailed = Encode(message, hasDetails: true);
        if (detailed.Length <= Envelope.MaxContent - byte.MaxValue)
            return detailed;

        // A full record with the longest names has no room for the details, which no worker needs to end its run.
        return Encode(message with { MainState = null }, hasDetails: false);
    }

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static MembershipMessage? TryDecode(ReadOnlySpan<byte> bytes)
    {
        var reader = new WireReader(bytes);
        var entries = new (WorkerEntry, int)[reader.Number(MaxEntries)];
        for (int i = 0; i < entries.Length; i++)
            entries[i] = (ReadEntry(ref reader), (int)reader.Number(FailureDetector.Dead + (int)FailureCause.Lost));
        TimeSpan age = ReadTime(ref reader);

        var sections = (Sections)reader.Number((long)Sections.All);
        bool suspends = sections.HasFlag(Sections.StopSuspends);
        StopRequest? stop = sections.HasFlag(Sections.Stop) ? new(ReadName(ref reader), reader.Text(), suspends) : null;
        SavedResult? saved = sections.HasFlag(Sections.Saved) ? ReadSaved(ref reader) : null;
        MainState? state = sections.HasFlag(Sections.MainState) ? ReadMainState(ref reader) : null;
        if (!reader.IsComplete)
            return null;
        return new(entries, stop, saved) { Age = age, MainState = state };
    }

    private static byte[] Encode(MembershipMessage message, bool hasDetails)
    {
        byte[] bytes = ArrayPool<byte>.Shared.Rent(MaxEndBytes + message.Entries.Count * MaxEntryBytes);
        var writer = new WireWriter(bytes);
        WriteEntries(ref writer, message, hasDetails);
        Write(ref writer, message.Age);
        WriteSections(ref writer, message);

        byte[] encoded = bytes[..writer.Length];
        ArrayPool<byte>.Shared.Return(bytes);
        return encoded;
    }

    private static void WriteEntries(ref WireWriter writer, MembershipMessage message, bool hasDetails)
    {
        // There is room for only a few announcements of final models, so those of live workers come first.
        List<WorkerEntry> savers =
        [
            .. message.Entries
                .Where(one => one.Entry.Announced is not null)
                .OrderBy(one => (one.Silence >= FailureDetector.Dead, one.Entry.Stage))
                .Select(one => one.Entry)
                .Take(hasDetails ? MaxAnnounced : 1),
        ];
        writer.Number(message.Entries.Count);
        foreach ((WorkerEntry entry, int silence) in message.Entries)
        {
            bool announces = savers.Remove(entry);
            WriteEntry(ref writer, entry, BitsOf(entry, announces, hasDetails));
            writer.Number(silence);
        }
    }

    private static Sections SectionsOf(MembershipMessage message)
    {
        Sections sections = Sections.None;
        if (message.Stop is not null)
            sections |= Sections.Stop;
        if (message.Stop is { Suspends: true })
            sections |= Sections.StopSuspends;
        if (message.Saved is not null)
            sections |= Sections.Saved;
        if (message.MainState is not null)
            sections |= Sections.MainState;
        return sections;
    }

    private static void WriteSections(ref WireWriter writer, MembershipMessage message)
    {
        writer.Number((long)SectionsOf(message));
        if (message.Stop is { } stop)
        {
            writer.Text(stop.Worker);
            writer.Text(Shortened(stop.Reason));
        }

        if (message.Saved is { } saved)
        {
            saved.Model.Write(ref writer);
            writer.Text(saved.Worker);
            writer.Text(Shortened(saved.Path));
            writer.Number(saved.Saves.Length);
            foreach (uint save in saved.Saves)
                writer.Fixed(save);
        }

        if (message.MainState is { } state)
        {
            writer.Fixed(state.Progress);
            writer.Number(Math.Min(state.Revision, MaxCount));
            writer.Text(state.Text);
        }
    }

    private static MainState ReadMainState(ref WireReader reader)
    {
        var state = new MainState(reader.Fixed<double>(), reader.Number(MaxCount), reader.RawText());
        reader.Require(state.IsValid);
        return state;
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

    private static EntryBits BitsOf(WorkerEntry entry, bool announces, bool hasDetails)
    {
        return BitIf(entry.HasStoppedWaiting, EntryBits.StoppedWaiting)
            | BitIf(announces, EntryBits.Announces)
            | BitIf(entry.Ranks > 1, EntryBits.HasRanks)
            | BitIf(entry.IsStalled, EntryBits.Stalled)
            | BitIf(entry.Data != default, EntryBits.HasHashes)
            | BitIf(entry.HoldsModel, EntryBits.HoldsModel)
            | BitIf(hasDetails, EntryBits.HasDetails);

        static EntryBits BitIf(bool isSet, EntryBits bit) => isSet ? bit : EntryBits.None;
    }

    private static void WriteEntry(ref WireWriter writer, WorkerEntry entry, EntryBits bits)
    {
        writer.Text(entry.Name);
        writer.Number(entry.Rank);
        writer.Number((long)bits);
        if (bits.HasFlag(EntryBits.HasRanks))
            writer.Number(entry.Ranks);
        writer.Fixed(entry.Incarnation);
        writer.Number(Math.Min(entry.Heartbeat, MaxCount));
        writer.Number((long)entry.Stage);
        writer.Number(entry.Accepted);
        writer.Number(entry.KnownSaves);
        if (bits.HasFlag(EntryBits.Announces))
            Write(ref writer, entry.Announced!);
        writer.Number(Math.Min(entry.Steps, MaxCount));
        writer.Number(Math.Min(entry.Samples, MaxCount));
        writer.Number(entry.OwnSamples);
        writer.Number(Math.Min(entry.BytesSent, MaxCount));
        if (bits.HasFlag(EntryBits.HasHashes))
            writer.Fixed(entry.Data);
        if (!bits.HasFlag(EntryBits.HasDetails))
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
        var bits = (EntryBits)reader.Number((long)EntryBits.All);
        int ranks = bits.HasFlag(EntryBits.HasRanks) ? (int)reader.Number(DpwaOptions.MaxRanks) : 1;
        reader.Require(ranks > 0);
        var entry = new WorkerEntry(name, rank)
        {
            Ranks = ranks,
            HasStoppedWaiting = bits.HasFlag(EntryBits.StoppedWaiting),
            IsStalled = bits.HasFlag(EntryBits.Stalled),
            HoldsModel = bits.HasFlag(EntryBits.HoldsModel),
            Incarnation = reader.Fixed<ulong>(),
            Heartbeat = reader.Number(MaxCount),
            Stage = (RunStage)reader.Number((long)RunStage.Left),
            Accepted = (uint)reader.Number(uint.MaxValue),
            KnownSaves = (int)reader.Number(SavedResult.MaxSaves),
            Announced = bits.HasFlag(EntryBits.Announces) ? ReadFinal(ref reader) : null,
            Steps = reader.Number(MaxCount),
            Samples = reader.Number(MaxCount),
            OwnSamples = reader.Number(MaxCount),
            BytesSent = reader.Number(MaxCount),
            Data = bits.HasFlag(EntryBits.HasHashes) ? reader.Fixed<DataHashes>() : default,
        };
        if (!bits.HasFlag(EntryBits.HasDetails))
            return entry;
        return entry with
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
