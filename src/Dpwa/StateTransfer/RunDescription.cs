using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>
/// What a worker needs to continue a run, besides the weights and their ledger, which has the progress and the learning-rate factor.
/// A peer, a relay and a checkpoint all provide it, and <see cref="Handover"/> applies it.
/// </summary>
/// <param name="Header">The run's ID, terms and method.</param>
/// <param name="Members">The workers' counts, and the best and last checkpoints. For a final model, also its description.</param>
/// <param name="Fingerprints">The samples that define the experiment.</param>
/// <param name="Schedules">See <see cref="ProgramPart.Schedules"/>.</param>
/// <param name="History">See <see cref="ProgramPart.History"/>.</param>
internal sealed record RunDescription(
    SenderHeader Header, MembershipMessage Members, Fingerprint[] Fingerprints, string Schedules = "", string History = "")
{
    /// <inheritdoc cref="RollbackCheck.Origin"/>
    public ulong Origin { get; init; }

    /// <summary>The <see cref="Monitoring.ProgramStep.Total"/>, with which a relay can name the step of its model.</summary>
    public long ProgramSteps { get; init; }

    public static RunDescription From(Schema.RunDescription? fields)
    {
        Untrusted.Require(fields is not null);
        MembershipMessage members = MembershipFormat.From(fields.Members);
        Fingerprint[] fingerprints = Fingerprint.From(fields.Fingerprints);
        return new RunDescription(SenderHeader.From(fields.Header), members, fingerprints, fields.Schedules, fields.History)
        {
            Origin = fields.Origin,
            ProgramSteps = Untrusted.Number(fields.ProgramSteps),
        };
    }

    public Schema.RunDescription ToSchema() => new()
    {
        Header = Header.ToSchema(),
        Members = MembershipFormat.ToSchema(Members),
        Fingerprints = { Fingerprints.Select(fingerprint => fingerprint.ToSchema()) },
        Schedules = Schedules,
        History = History,
        Origin = Origin,
        ProgramSteps = ProgramSteps,
    };
}

/// <summary>The state of the program that goes with a model, as text of the adapter. The values are part of the C interface.</summary>
internal enum ProgramPart
{
    /// <summary>The learning rates and step sizes that cannot be computed from the progress.</summary>
    Schedules,

    /// <summary>The framework's log, and the state of its callbacks.</summary>
    History,
}
