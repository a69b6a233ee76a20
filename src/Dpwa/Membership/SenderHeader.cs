using Dpwa.Progress;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>How long a worker has been in its run, which decides who gives up in a conflict. The values are part of the protocol.</summary>
internal enum EntryPhase : byte
{
    /// <summary>The worker has not begun to train. A peer can reject it, but it rejects nobody.</summary>
    Entering,

    /// <summary>The worker has begun at step 0 a few seconds ago. However fast its steps are, a peer that comes now is not late.</summary>
    CommonStart,

    /// <summary>The worker trains, and an earlier one can still reject it.</summary>
    FirstMinute,

    /// <summary>The worker has trained for a minute, or has finished. It never gives up.</summary>
    Established,
}

/// <summary>The method of a worker, as far as its header tells it. The values are part of the protocol.</summary>
internal enum AnnouncedMethod : byte
{
    /// <summary>The worker has another method, or no model yet.</summary>
    None = 0,

    AdPsgd = 254,
    Sparse = 255,
}

/// <summary>
/// The header on every message of a worker, by which peers recognize workers of other runs. A tool or a relay sends none.
/// </summary>
/// <param name="Run">The run that the worker belongs to.</param>
/// <param name="Terms">The terms of its plan.</param>
/// <param name="Fingerprint">The fingerprint of its model's layout; 0 until that is known.</param>
/// <param name="Method">Its method.</param>
/// <param name="Step">The number of steps that it has started, from which peers estimate its speed.</param>
internal readonly record struct SenderHeader(RunId Run, PlanTerms Terms, ulong Fingerprint, AnnouncedMethod Method, ulong Step = 0)
{
    /// <summary>The <see cref="Membership.Experiment.Hash"/> of the worker; 0 until it begins to enter the run.</summary>
    public uint Experiment { get; init; }

    public EntryPhase Phase { get; init; }

    public int Rank { get; init; }

    /// <summary>The name of <see cref="Method"/>; null if the header does not tell it.</summary>
    public string? MethodName => Method switch
    {
        AnnouncedMethod.AdPsgd => GossipMethods.AdPsgd,
        AnnouncedMethod.Sparse => GossipMethods.Sparse,
        _ => null,
    };

    /// <summary>Returns the header of the last message of a call; <c>default</c> if it has no valid one.</summary>
    public static SenderHeader Of(ICall call) => Read(call.Message.Header);

    /// <summary>Reads untrusted bytes. Returns <c>default</c> if they are invalid.</summary>
    public static SenderHeader Read(WireReader reader)
    {
        var header = new SenderHeader(
            reader.Fixed<RunId>(), reader.Fixed<PlanTerms>(), reader.Fixed<ulong>(), reader.Fixed<AnnouncedMethod>(),
            reader.Fixed<ulong>());
        if (!reader.Rest.IsEmpty)
        {
            header = header with
            {
                Experiment = reader.Fixed<uint>(),
                Phase = (EntryPhase)reader.Number((long)EntryPhase.Established),
                Rank = (int)reader.Number(int.MaxValue),
            };
        }

        // Bytes that are left are the fields of a later version.
        return !reader.HasFailed && header.Run.Precedence <= RunPrecedence.Ended ? header : default;
    }

    public static SenderHeader From(Schema.RunHeader? fields)
    {
        Untrusted.Require(fields is not null);
        byte number = (byte)Untrusted.Number(fields.Number, byte.MaxValue);
        var run = new RunId(fields.Value, number, (RunPrecedence)Untrusted.Known(fields.Precedence));
        var method = (AnnouncedMethod)Untrusted.Number(fields.Vote, byte.MaxValue);
        return new SenderHeader(run, PlanTerms.From(fields.Terms), fields.Fingerprint, method, fields.Step);
    }

    /// <summary>Returns the part that describes the run, for manifests and checkpoints.</summary>
    public Schema.RunHeader ToSchema() => new()
    {
        Value = Run.Value,
        Number = Run.Number,
        Precedence = (Schema.RunPrecedence)Run.Precedence,
        Terms = Terms.ToSchema(),
        Fingerprint = Fingerprint,
        Vote = (int)Method,
        Step = Step,
    };

    /// <summary>Writes the part that describes the run, which is all that a relay or a tool sends.</summary>
    public void Write(ref WireWriter writer)
    {
        writer.Fixed(Run);
        writer.Fixed(Terms);
        writer.Fixed(Fingerprint);
        writer.Fixed(Method);
        writer.Fixed(Step);
    }

    /// <summary>Writes the whole header of a live worker's message.</summary>
    public void WriteForWorker(ref WireWriter writer)
    {
        Write(ref writer);
        if (Experiment == 0)
            return;
        writer.Fixed(Experiment);
        writer.Number((long)Phase);
        writer.Number(Rank);
    }

    /// <summary>Returns why the two workers can never train together; null if their models and terms match, or are not known yet.</summary>
    public RefusalReason? ConflictWith(in SenderHeader theirs)
    {
        bool areModelsKnown = Fingerprint != 0 && theirs.Fingerprint != 0;
        if (areModelsKnown && Fingerprint != theirs.Fingerprint)
            return RefusalReason.OtherModel;
        if (Terms.ConflictWith(theirs.Terms))
            return RefusalReason.OtherTerms;
        return null;
    }

    /// <summary>Returns true if both headers name a method, and the two differ; otherwise, false.</summary>
    public bool HasOtherMethodThan(in SenderHeader theirs) =>
        MethodName is not null && theirs.MethodName is not null && Method != theirs.Method;

    /// <summary>Returns true if the peer is known to have this model, in the same training of its program; otherwise, false.</summary>
    public bool TrainsLike(in SenderHeader theirs) => Fingerprint == theirs.Fingerprint && !Run.HasOtherNumberThan(theirs.Run);

    /// <summary>Explains why a peer is not in this worker's run. Between the runs of a sweep, that is normal for a while.</summary>
    public Failure Explain(in SenderHeader theirs, string peer)
    {
        if (Run.HasOtherNumberThan(theirs.Run))
        {
            if (Run.Precedes(theirs.Run))
                return new(FailureKind.Leaving, $"{peer} has finished this run and is training the next model in its program");
            return new(FailureKind.NotReady, $"{peer} is still training an earlier model in its program");
        }

        if (theirs.Run.Precedence == RunPrecedence.Ended || Run.Precedence == RunPrecedence.Ended)
            return new(FailureKind.NotReady, $"{peer} and this worker belong to different runs, one of which has ended");
        if (Terms.ConflictWith(theirs.Terms))
            return new(FailureKind.OtherRun, $"{peer} {Terms.DifferenceOf(theirs.Terms)}. Use the same settings in every worker");
        return new(FailureKind.OtherRun, $"{peer} has resumed a different run. Load checkpoints from the same run in every worker");
    }

    /// <summary>Ends a call whose response comes from a peer with another model, before its parameters are read.</summary>
    /// <exception cref="TransportException">The fingerprints differ, and the connection has been aborted.</exception>
    public static void RequireModel(ICall call, ParameterLayout layout)
    {
        if (Of(call).Fingerprint != layout.Fingerprint)
            throw call.Abort(new(FailureKind.OtherModel, $"{call.PeerName} runs another model"));
    }
}
