using Dpwa.Configuration;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>The operation of a rank request. The values are part of the protocol.</summary>
internal enum RankAction : byte
{
    /// <summary>Only asks for the state of the run.</summary>
    Probe,

    /// <summary>Asks for a new lease.</summary>
    Acquire,

    /// <summary>Renews a lease, before the machine has started its workers.</summary>
    Wait,

    /// <summary>Renews a lease, after it has started them.</summary>
    Run,

    /// <summary>Has no effect. It keeps the numbers of the later values.</summary>
    Interrupt,

    /// <summary>Reports that the training has ended for all workers, but that a job with a checkpoint may continue it.</summary>
    Suspend,

    /// <summary>Reports that the machine's workers have ended with the final model.</summary>
    Complete,

    /// <summary>Reports the same for a run that was stopped for good before its plan was complete.</summary>
    Stop,
}

/// <summary>The answer to a <see cref="RankRequest"/>. The values are part of the protocol.</summary>
internal enum RankVerdict : byte
{
    Granted,

    /// <summary>Other machines hold the rank, or all ranks.</summary>
    Taken,

    /// <summary>A rank may be free, but its holder still has time to renew its lease.</summary>
    NotYet,

    /// <summary>The run is complete.</summary>
    Completed,

    /// <summary>The run was stopped before it was complete.</summary>
    Stopped,

    /// <summary>The relay serves another run, whose machines hold leases.</summary>
    Occupied,
}

/// <summary>A request for the lease of a rank.</summary>
/// <param name="Action">The operation.</param>
/// <param name="Rank">The rank; null for any.</param>
/// <param name="Lease">The lease to renew. To acquire one, a random 32-bit number that stays the same in retries.</param>
/// <param name="Run">The name of the run, from which a relay learns it.</param>
internal readonly record struct RankRequest(RankAction Action, int? Rank = null, ulong Lease = 0, string Run = "") : IMessage
{
    public MessageType Type => MessageType.RankRequest;

    /// <summary>The sender, for the <see cref="Roster"/>; null if it should not be listed.</summary>
    public MachineId? Machine { get; init; }

    /// <summary>Whether this is the sender's last request, because its workers are gone.</summary>
    public bool HasExited { get; init; }

    /// <summary>Reads the request of a call. Returns null if it is invalid for this number of workers.</summary>
    public static RankRequest? TryRead(ICall call, int workers)
    {
        if (!Protobuf.TryDecode(call.Message.Fields.Rest, Schema.RankRequest.Parser, From, out RankRequest request))
            return null;
        return request.Rank >= workers ? null : request;
    }

    public void Write(ref WireWriter writer)
    {
        var fields = new Schema.RankRequest
        {
            Action = (Schema.RankAction)Action,
            Lease = Lease,
            Run = Run,
            Machine = Machine?.ToSchema(),
            HasExited = HasExited,
        };
        if (Rank is { } rank)
            fields.Rank = rank;
        writer.Message(fields);
    }

    private static RankRequest From(Schema.RankRequest fields)
    {
        var action = (RankAction)Untrusted.Known(fields.Action);
        Untrusted.Require(TextRules.Run(fields.Run) is null);
        Untrusted.Require(fields.HasRank || action <= RankAction.Acquire);
        return new RankRequest(action, fields.HasRank ? Untrusted.Number(fields.Rank) : null, fields.Lease, fields.Run)
        {
            Machine = fields.Machine is null ? null : MachineId.From(fields.Machine),
            HasExited = fields.HasExited,
        };
    }
}

/// <summary>The answer to a <see cref="RankRequest"/>.</summary>
/// <param name="Verdict">The decision.</param>
/// <param name="Rank">The rank that was granted.</param>
/// <param name="Lease">Its lease.</param>
internal sealed record RankAnswer(RankVerdict Verdict, int Rank = 0, ulong Lease = 0) : IMessage
{
    public MessageType Type => MessageType.Rank;

    /// <summary>Whether each rank is held by a machine.</summary>
    public bool[] Held { get; init; } = [];

    /// <summary>Whether a machine has started its workers.</summary>
    public bool HasStarted { get; init; }

    /// <summary>Whether the machines should wait for each other, because a user is still passing the token around.</summary>
    public bool IsGathering { get; init; }

    /// <summary>Whether the sender is a relay that keeps a model, so that a worker must not start from scratch.</summary>
    public bool HasModel { get; init; }

    /// <summary>The random number under which a relay keeps the run; 0 if it does not, or the request was no probe.</summary>
    public ulong Generation { get; init; }

    /// <summary>With <see cref="RankVerdict.Occupied"/>, the name of the other run.</summary>
    public string Occupant { get; init; } = "";

    /// <summary>The user who has ordered the receiver to stop its workers, or null.</summary>
    public string? StoppedBy { get; init; }

    /// <summary>Whether a relay has sent the answer. It comes from the envelope.</summary>
    public bool IsFromRelay { get; init; }

    /// <summary>Reads untrusted fields. Returns null if they are invalid.</summary>
    public static RankAnswer? TryRead(WireReader reader) => Protobuf.TryDecode(reader.Rest, Schema.RankAnswer.Parser, From);

    public void Write(ref WireWriter writer) => writer.Message(new Schema.RankAnswer
    {
        Verdict = (Schema.RankVerdict)Verdict,
        Rank = Rank,
        Lease = Lease,
        HasStarted = HasStarted,
        IsGathering = IsGathering,
        HasModel = HasModel,
        RunId = Generation,
        Occupant = Occupant,
        Held = { Held },
        StoppedBy = StoppedBy ?? "",
    });

    private static RankAnswer From(Schema.RankAnswer fields)
    {
        var verdict = (RankVerdict)Untrusted.Known(fields.Verdict);
        Untrusted.Require(fields.Held.Count <= WorkerNames.MaxWorkers);
        return new RankAnswer(verdict, Untrusted.Number(fields.Rank, WorkerNames.MaxWorkers - 1), fields.Lease)
        {
            HasStarted = fields.HasStarted,
            IsGathering = fields.IsGathering,
            HasModel = fields.HasModel,
            Generation = fields.RunId,
            Occupant = Untrusted.Text(fields.Occupant),
            Held = [.. fields.Held],
            StoppedBy = fields.StoppedBy is "" ? null : Untrusted.Text(fields.StoppedBy),
        };
    }
}
