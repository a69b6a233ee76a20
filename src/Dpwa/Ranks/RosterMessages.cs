using Dpwa.Configuration;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Ranks;

/// <summary>One launch of <c>dpwa run --join</c>, or of a program that joins by itself.</summary>
/// <param name="Launch">A random number, which is new in each launch.</param>
/// <param name="Host">The name that the machine gives itself. It is only shown to users.</param>
internal readonly record struct MachineId(ulong Launch, string Host)
{
    public const int MaxHostLength = 64;

    public static MachineId From(Schema.MachineId fields)
    {
        string host = Untrusted.Text(fields.Host);
        return new MachineId(fields.Launch, string.Concat(host.EnumerateRunes().Take(MaxHostLength)));
    }

    public Schema.MachineId ToSchema() => new() { Launch = Launch, Host = Host };
}

/// <summary>The state of a machine in a <see cref="Roster"/>. The values are part of the protocol.</summary>
internal enum MachineState : byte
{
    Joined,

    /// <summary>The machine has been told to stop, and waits for its workers to exit.</summary>
    Stopping,

    /// <summary>The machine has reported that its workers are gone.</summary>
    Exited,
}

/// <summary>A machine of a run.</summary>
/// <param name="Machine">Its identity.</param>
/// <param name="State">Its last known state.</param>
/// <param name="Ranks">Its ranks; none while it waits for a free one.</param>
/// <param name="Silence">The time since its last request.</param>
internal sealed record RosterEntry(MachineId Machine, MachineState State, int[] Ranks, TimeSpan Silence)
{
    public IEnumerable<string> Workers => Ranks.Select(WorkerNames.NameOf);

    public static RosterEntry From(Schema.RosterEntry fields)
    {
        Untrusted.Require(fields.Machine is not null);
        return new RosterEntry(
            MachineId.From(fields.Machine),
            (MachineState)Untrusted.Known(fields.State),
            [.. fields.Ranks.Select(rank => Untrusted.Number(rank, WorkerNames.MaxWorkers - 1))],
            TimeSpan.FromMilliseconds(Untrusted.Number(fields.SilenceMs)));
    }

    public Schema.RosterEntry ToSchema() => new()
    {
        Machine = Machine.ToSchema(),
        State = (Schema.MachineState)State,
        Ranks = { Ranks },
        SilenceMs = (int)Silence.TotalMilliseconds,
    };
}

/// <summary>Asks for the machines of a run, and may order some of them to stop.</summary>
/// <param name="Stop">The <see cref="MachineId.Launch"/> of each machine to stop.</param>
/// <param name="By">The user who stops them.</param>
internal readonly record struct RosterRequest(ulong[] Stop, string By) : IMessage
{
    /// <summary>A request that changes nothing.</summary>
    public static RosterRequest OnlyAsks => new(Stop: [], By: "");

    public MessageType Type => MessageType.RosterRequest;

    public static RosterRequest Read(ICall call) => call.Read(Schema.RosterRequest.Parser, From);

    public void Write(ref WireWriter writer) => writer.Message(new Schema.RosterRequest { Stop = { Stop }, By = By });

    private static RosterRequest From(Schema.RosterRequest fields)
    {
        Untrusted.Require(fields.Stop.Count == 0 || fields.By is not "");
        return new RosterRequest([.. fields.Stop], Untrusted.Text(fields.By));
    }
}

/// <summary>The answer to a <see cref="RosterRequest"/>. It travels as a body, because a large run does not fit a message.</summary>
/// <param name="Sender">The name of the relay, the worker or the rank server that answers.</param>
/// <param name="Machines">The machines that it knows.</param>
internal sealed record RosterAnswer(string Sender, RosterEntry[] Machines)
{
    public const int MaxBytes = (WorkerNames.MaxWorkers + Roster.SpareEntries) * 512;

    /// <summary>The launch that has started the sender, so that the sender goes with it; null for a relay.</summary>
    public ulong? Owner { get; init; }

    /// <inheritdoc cref="RankAnswer.HasModel"/>
    public bool HasModel { get; init; }

    /// <inheritdoc cref="Relays.IRelayStore.FirstCopy"/>
    public double? FirstCopy { get; init; }

    /// <summary>The name of another run that is live on the same relay, or null.</summary>
    public string? Occupant { get; init; }

    public static RosterAnswer Read(ICall call, byte[] body) => call.ReadBody(body, Schema.Roster.Parser, From);

    public byte[] Encode()
    {
        var fields = new Schema.Roster { Sender = Sender, Machines = { Machines.Select(entry => entry.ToSchema()) }, HasModel = HasModel };
        if (Owner is { } owner)
            fields.Owner = owner;
        if (Occupant is { } occupant)
            fields.Occupant = occupant;
        if (FirstCopy is { } share)
            fields.FirstCopy = share;
        return Protobuf.Encode(fields);
    }

    private static RosterAnswer From(Schema.Roster fields)
    {
        Untrusted.Require(fields.Machines.Count <= WorkerNames.MaxWorkers + Roster.SpareEntries);
        Untrusted.Require(TextRules.Run(fields.Occupant) is null);
        return new RosterAnswer(Untrusted.Text(fields.Sender), [.. fields.Machines.Select(RosterEntry.From)])
        {
            Owner = fields.HasOwner ? fields.Owner : null,
            HasModel = fields.HasModel,
            FirstCopy = fields.HasFirstCopy ? Math.Min(1, Untrusted.Amount(fields.FirstCopy)) : null,
            Occupant = fields.HasOccupant ? fields.Occupant : null,
        };
    }
}
