using Dpwa.Progress;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Holds what identifies this worker's run: its ID, the terms of its plan, its model and its method.</summary>
/// <remarks>
/// Workers of different runs can meet at the same addresses, for example in a sweep. Every message therefore carries these
/// values as a <see cref="SenderHeader"/>, which the receiver compares with its own.
/// </remarks>
internal sealed class OwnHeader(RpcEndpoint endpoint, byte number, RunPrecedence precedence)
{
    private readonly Lock _lock = new();
    private RunId _id = DrawId(endpoint, number, precedence);
    private PlanTerms _terms;

    /// <summary>The ID of the run. It can change until the workers have agreed on one.</summary>
    public RunId Id
    {
        get
        {
            lock (_lock)
                return _id;
        }
    }

    /// <summary>The fingerprint of the model's layout; 0 until that is known.</summary>
    public ulong Fingerprint { get; set; }

    /// <summary>The method, which is set together with the <see cref="Fingerprint"/>.</summary>
    public AnnouncedMethod Method { get; set; }

    /// <summary>The header of this worker's messages, without its step.</summary>
    public SenderHeader Header
    {
        get
        {
            lock (_lock)
                return new(_id, _terms, Fingerprint, Method);
        }
    }

    public void SetTerms(in PlanTerms terms)
    {
        lock (_lock)
            _terms = terms;
    }

    /// <summary>Takes the number of a later run of the program, which a checkpoint has resumed.</summary>
    public void SkipTo(byte number)
    {
        lock (_lock)
            _id = _id with { Number = number };
    }

    /// <summary>Takes the ID that a checkpoint has saved.</summary>
    public void Restore(uint id)
    {
        lock (_lock)
            _id = _id with { Value = id, Precedence = RunPrecedence.Restored };
    }

    /// <summary>Notes that the run has its final model, so that workers of a fresh start no longer join it.</summary>
    public void MarkEnded()
    {
        lock (_lock)
            _id = _id with { Precedence = RunPrecedence.Ended };
    }

    /// <summary>Draws the ID of this process's next run, whose terms are not known yet.</summary>
    public void BeginNextRun()
    {
        lock (_lock)
        {
            _id = DrawId(endpoint, _id.NextNumber, RunPrecedence.Drawn);
            _terms = default;
        }
    }

    /// <summary>Agrees on the ID with a peer of the same run.</summary>
    /// <param name="theirs">The peer's header.</param>
    /// <param name="isKnown">Whether the peer's process is in this worker's membership table.</param>
    /// <param name="ofExperiment">The reason to reject the peer's experiment, if any.</param>
    /// <returns>The reason to reject the peer; null if it belongs to this run.</returns>
    public RefusalReason? Meet(in SenderHeader theirs, bool isKnown, RefusalReason? ofExperiment)
    {
        lock (_lock)
        {
            if (_id.Meet(theirs.Run, isKnown) is not { } agreed)
                return RefusalReason.OtherRun;
            if (Header.ConflictWith(theirs) is { } conflict)
                return conflict;
            if (ofExperiment is not null)
                return ofExperiment;
            _id = agreed;
            return null;
        }
    }

    /// <summary>Returns a random ID. Its lowest bit is set, because the value 0 stands for a tool.</summary>
    private static RunId DrawId(RpcEndpoint endpoint, byte number, RunPrecedence precedence) =>
        new(endpoint.Nonce(number) | 1, number, precedence);
}
