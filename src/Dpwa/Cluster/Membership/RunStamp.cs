using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Membership;

/// <summary>The stamp on every message of a worker, by which peers recognize workers of other runs. A tool or a relay sends none.</summary>
/// <param name="Run">The run that the worker belongs to.</param>
/// <param name="Terms">The terms of its plan.</param>
/// <param name="Fingerprint">The fingerprint of its model's layout; 0 until that is known.</param>
/// <param name="Method">Its vote for the method of the run.</param>
/// <param name="Step">The number of steps that it has started, from which peers estimate its speed.</param>
internal readonly record struct RunStamp(RunId Run, RunTerms Terms, ulong Fingerprint, MethodVote Method, ulong Step = 0)
{
    /// <summary>Returns the stamp of the last message of a call; <c>default</c> if it has no valid one.</summary>
    public static RunStamp Of(ICall call)
    {
        WireReader reader = call.Message.Stamp;
        RunStamp stamp = Read(ref reader);
        return reader.IsComplete && stamp.Run.Standing <= RunStanding.Ended ? stamp : default;
    }

    public static RunStamp Read(ref WireReader reader) =>
        new(reader.Fixed<RunId>(), reader.Fixed<RunTerms>(), reader.Fixed<ulong>(), reader.Fixed<MethodVote>(), reader.Fixed<ulong>());

    public void Write(ref WireWriter writer)
    {
        writer.Fixed(Run);
        writer.Fixed(Terms);
        writer.Fixed(Fingerprint);
        writer.Fixed(Method);
        writer.Fixed(Step);
    }

    /// <summary>Returns why the two workers can never train together; null if their models and terms match, or are not known yet.</summary>
    public RefusalReason? ConflictWith(in RunStamp theirs)
    {
        bool areModelsKnown = Fingerprint != 0 && theirs.Fingerprint != 0;
        if (areModelsKnown && Fingerprint != theirs.Fingerprint)
            return RefusalReason.OtherModel;
        if (Terms.ConflictWith(theirs.Terms))
            return RefusalReason.OtherTerms;
        return null;
    }

    /// <summary>Returns true if the peer is known to have this model, in the same training of its program; otherwise, false.</summary>
    public bool TrainsLike(in RunStamp theirs) => Fingerprint == theirs.Fingerprint && !Run.HasOtherNumberThan(theirs.Run);

    /// <summary>Explains why a peer is not in this worker's run. Between the runs of a sweep, that is normal for a while.</summary>
    public Failure Explain(in RunStamp theirs, string peer)
    {
        if (Run.HasOtherNumberThan(theirs.Run))
        {
            if (Run.Precedes(theirs.Run))
                return new(FailureKind.Leaving, $"{peer} has finished this run and is training the next model in its program");
            return new(FailureKind.NotReady, $"{peer} is still training an earlier model in its program");
        }

        if (theirs.Run.Standing == RunStanding.Ended || Run.Standing == RunStanding.Ended)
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
