using System.Text;
using Dpwa.Configuration;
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
/// <remarks>The reader rejects numbers above their limits, so the writer clamps the counts.</remarks>
internal static class MembershipFormat
{
    /// <summary>The maximum number of entries.</summary>
    public const int MaxEntries = 128;

    /// <summary>The number of final models that a membership table passes on.</summary>
    private const int MaxAnnounced = 3;

    /// <summary>The maximum length of a reason or a path. Longer strings are truncated at the start.</summary>
    private const int MaxText = 186;

    /// <summary>The maximum length of a host name, in ASCII characters.</summary>
    public const int MaxHost = 32;

    /// <summary>The limit of all counts, such as steps, samples and bytes.</summary>
    private const long MaxCount = 1L << 53;

    private const int MaxResets = ushort.MaxValue - 1;
    private const double MaxFactor = 1e6;

    /// <summary>The limit of all durations: about 35 years.</summary>
    private const long MaxMilliseconds = 1L << 40;

    /// <summary>Encodes a membership table so that it fits into one message.</summary>
    public static byte[] Encode(MembershipMessage message)
    {
        byte[] detailed = Protobuf.Encode(ToSchema(message));
        if (detailed.Length <= Envelope.MaxContent - byte.MaxValue)
            return detailed;

        // A full table with the longest names has no room for the details, which no worker needs to end its run.
        return Protobuf.Encode(ToSchema(message with { MainState = null }, hasDetails: false));
    }

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static MembershipMessage? TryDecode(ReadOnlySpan<byte> bytes) => Protobuf.TryDecode(bytes, Schema.MembershipTable.Parser, From);

    public static Schema.MembershipTable ToSchema(MembershipMessage message, bool hasDetails = true)
    {
        var table = new Schema.MembershipTable
        {
            AgeMs = Milliseconds(message.Age),
            Stop = message.Stop is { } stop ? ToSchema(stop) : null,
            Saved = message.Saved is { } saved ? ToSchema(saved) : null,
            MainState = message.MainState is { } state ? ToSchema(state) : null,
        };

        // There is room for only a few announcements of final models, so those of live workers come first.
        List<WorkerEntry> savers =
        [
            .. message.Entries
                .Where(one => one.Entry.Announced is not null)
                .OrderBy(one => (one.Silence >= FailureDetector.Dead, one.Entry.Stage))
                .Select(one => one.Entry)
                .Take(hasDetails ? MaxAnnounced : 1),
        ];
        foreach ((WorkerEntry entry, int silence) in message.Entries)
        {
            Schema.WorkerEntry fields = ToSchema(entry, silence);
            if (savers.Remove(entry))
                fields.Announced = ToSchema(entry.Announced!);
            if (hasDetails)
                AddDetails(fields, entry);
            table.Entries.Add(fields);
        }

        return table;
    }

    public static MembershipMessage From(Schema.MembershipTable? table)
    {
        Untrusted.Require(table is { Entries.Count: <= MaxEntries });
        var entries = new (WorkerEntry, int)[table.Entries.Count];
        for (int i = 0; i < entries.Length; i++)
        {
            int silence = Untrusted.Number(table.Entries[i].Silence, FailureDetector.Dead + (int)FailureCause.Lost);
            entries[i] = (From(table.Entries[i]), silence);
        }

        return new MembershipMessage(entries, From(table.Stop), From(table.Saved))
        {
            Age = Duration(table.AgeMs),
            MainState = From(table.MainState),
        };
    }

    private static Schema.WorkerEntry ToSchema(WorkerEntry entry, int silence)
    {
        var fields = new Schema.WorkerEntry
        {
            Name = entry.Name,
            Rank = entry.Rank,
            Incarnation = entry.Incarnation,
            Heartbeat = Math.Min(entry.Heartbeat, MaxCount),
            Silence = silence,
            Stage = (Schema.RunStage)entry.Stage,
            Steps = Math.Min(entry.Steps, MaxCount),
            Samples = Math.Min(entry.Samples, MaxCount),
            OwnSamples = entry.OwnSamples,
            Accepted = entry.Accepted,
            KnownSaves = entry.KnownSaves,
            HasStoppedWaiting = entry.HasStoppedWaiting,
            IsStalled = entry.IsStalled,
            HoldsModel = entry.HoldsModel,
        };
        if (entry.Ranks > 1)
            fields.Ranks = entry.Ranks;
        return fields;
    }

    private static void AddDetails(Schema.WorkerEntry fields, WorkerEntry entry)
    {
        fields.Host = entry.Host;
        fields.TrainingMs = Milliseconds(entry.Time.Total);
        fields.ExchangeMs = Milliseconds(entry.Time.Exchanges);
        fields.PauseMs = Milliseconds(entry.Time.Pauses);
        fields.TimedSteps = Math.Min(entry.Time.Steps, MaxCount);
        if (entry.FirstStepAge is { } age)
            fields.FirstStepMs = Milliseconds(age);
        if (entry.Processors != default)
            fields.Processors = ToSchema(entry.Processors);
        fields.BytesSent = Math.Min(entry.BytesSent, MaxCount);
        if (entry.Upload != default)
            fields.Upload = ToSchema(entry.Upload);
        fields.Resets = Math.Clamp(entry.Resets, -1, MaxResets);
        if (entry.Data != default)
            fields.Data = entry.Data.ToSchema();
        if (entry.OwnSamples > 0)
            fields.DiscardedSamples = Math.Min(entry.DiscardedSamples, MaxCount);
    }

    private static WorkerEntry From(Schema.WorkerEntry fields)
    {
        int ranks = fields.HasRanks ? fields.Ranks : 1;
        Untrusted.Require(ranks is > 0 and <= DpwaOptions.MaxRanks);
        Untrusted.Require(fields.Resets is >= -1 and <= MaxResets);
        Untrusted.Require(fields.Host.Length <= MaxHost && Ascii.IsValid(fields.Host));
        return new WorkerEntry(WorkerName(fields.Name), Untrusted.Number(fields.Rank))
        {
            Ranks = ranks,
            Incarnation = fields.Incarnation,
            Heartbeat = Count(fields.Heartbeat),
            Stage = (RunStage)Untrusted.Known(fields.Stage),
            Steps = Count(fields.Steps),
            Samples = Count(fields.Samples),
            OwnSamples = Count(fields.OwnSamples),
            Accepted = fields.Accepted,
            KnownSaves = Untrusted.Number(fields.KnownSaves, SavedResult.MaxSaves),
            Announced = From(fields.Announced),
            HasStoppedWaiting = fields.HasStoppedWaiting,
            IsStalled = fields.IsStalled,
            HoldsModel = fields.HoldsModel,
            Host = Untrusted.Text(fields.Host),
            Time = new TimeSpent(
                Duration(fields.TrainingMs), Duration(fields.ExchangeMs), Duration(fields.PauseMs), Count(fields.TimedSteps)),
            FirstStepAge = fields.HasFirstStepMs ? Duration(fields.FirstStepMs) : null,
            Processors = From(fields.Processors),
            BytesSent = Count(fields.BytesSent),
            Upload = From(fields.Upload),
            Resets = fields.Resets,
            Data = DataHashes.From(fields.Data),
            DiscardedSamples = fields.OwnSamples > 0 ? Count(fields.DiscardedSamples) : 0,
        };
    }

    private static Schema.Processors ToSchema(Processors own) =>
        new() { Machine = own.Machine, Gpus = own.Gpus, Cpus = own.Cpus, CpuCount = own.CpuCount, CpuPercent = own.CpuPercent };

    private static Processors From(Schema.Processors? fields)
    {
        if (fields is null)
            return default;
        int count = Untrusted.Number(fields.CpuCount, Processors.MaxCpus);
        return new Processors(fields.Machine, fields.Gpus, fields.Cpus, count, Untrusted.Number(fields.CpuPercent, 100));
    }

    private static Schema.UploadCounts ToSchema(UploadCounts upload) => new()
    {
        Steps = Math.Min(upload.Steps, MaxCount),
        Bytes = Math.Min(upload.Bytes, MaxCount),
        FullSteps = Math.Min(upload.FullSteps, MaxCount),
        FullBudget = Math.Min(upload.FullBudget, MaxCount),
    };

    private static UploadCounts From(Schema.UploadCounts? fields) => fields is null
        ? default
        : new UploadCounts(Count(fields.Steps), Count(fields.Bytes), Count(fields.FullSteps), Count(fields.FullBudget));

    private static Schema.FinalModel ToSchema(FinalModel final)
    {
        IEnumerable<Schema.FinalShare> shares = final.Shares.OrderBy(one => one.Value == default).Select(one => new Schema.FinalShare
        {
            Worker = one.Key,
            Contribution = (Schema.Contribution)one.Value.Contribution,
            MissingSteps = (uint)Math.Min(one.Value.MissingSteps, uint.MaxValue),
        });
        var fields = new Schema.FinalModel
        {
            Id = final.Id.ToSchema(),
            PlannedSamples = Math.Clamp(final.Samples.Planned, 0, MaxCount),
            ReadSamples = Math.Min(final.Samples.Read, MaxCount),
            Shares = { shares.Take(MaxEntries) },
            RunMs = Milliseconds(final.Totals.Duration),
            MergeMs = Milliseconds(final.Totals.MergeTime),
            Loss = final.Totals.Loss,
            MissingShare = final.MissingShare,
        };
        if (final.Totals.MeanFactor is { } factor)
            fields.MeanLrFactor = Math.Min(factor, MaxFactor);
        return fields;
    }

    private static FinalModel? From(Schema.FinalModel? fields)
    {
        if (fields is null)
            return null;
        Untrusted.Require(fields is { Shares.Count: <= MaxEntries, MissingShare: >= 0 and <= 1, MeanLrFactor: >= 0 and <= MaxFactor });
        double? factor = fields.HasMeanLrFactor ? fields.MeanLrFactor : null;
        Dictionary<ulong, FinalShare> shares = [];
        foreach (Schema.FinalShare share in fields.Shares)
            shares[share.Worker] = new FinalShare((Contribution)Untrusted.Known(share.Contribution), share.MissingSteps);
        return new FinalModel(FinalId.From(fields.Id), (Count(fields.PlannedSamples), Count(fields.ReadSamples)), shares)
        {
            Totals = new FinalTotals(Duration(fields.RunMs), Duration(fields.MergeMs), fields.Loss, factor),
            MissingShare = fields.MissingShare,
        };
    }

    private static Schema.StopRequest ToSchema(StopRequest stop) =>
        new() { Worker = stop.Worker, Reason = Shortened(stop.Reason), Suspends = stop.Suspends };

    private static StopRequest? From(Schema.StopRequest? fields) =>
        fields is null ? null : new StopRequest(WorkerName(fields.Worker), Untrusted.Text(fields.Reason), fields.Suspends);

    private static Schema.SavedResult ToSchema(SavedResult saved) =>
        new() { Model = saved.Model.ToSchema(), Worker = saved.Worker, Path = Shortened(saved.Path), Saves = { saved.Saves } };

    private static SavedResult? From(Schema.SavedResult? fields)
    {
        if (fields is null)
            return null;
        Untrusted.Require(fields.Saves.Count <= SavedResult.MaxSaves);
        return new SavedResult(FinalId.From(fields.Model), WorkerName(fields.Worker), Untrusted.Text(fields.Path), [.. fields.Saves]);
    }

    private static Schema.MainState ToSchema(MainState state) =>
        new() { Progress = state.Progress, Revision = Math.Min(state.Revision, MaxCount), Text = state.Text };

    private static MainState? From(Schema.MainState? fields)
    {
        if (fields is null)
            return null;
        var state = new MainState(fields.Progress, Count(fields.Revision), fields.Text);
        Untrusted.Require(state.IsValid);
        return state;
    }

    /// <summary>Checks the name of a worker. Names are short, so a full table fits into a message.</summary>
    private static string WorkerName(string name)
    {
        Untrusted.Require(TextRules.Name(name) is null);
        return name;
    }

    private static long Count(long value) => Untrusted.Number(value, MaxCount);

    private static long Milliseconds(TimeSpan time) => Math.Clamp((long)time.TotalMilliseconds, 0, MaxMilliseconds);

    private static TimeSpan Duration(long milliseconds) => TimeSpan.FromMilliseconds(Untrusted.Number(milliseconds, MaxMilliseconds));

    private static string Shortened(string text) => text.Length <= MaxText ? text : $"…{text[^(MaxText - 1)..]}";
}
