using System.Runtime.InteropServices;

namespace Dpwa.Membership;

/// <summary>
/// The precedence of a worker's <see cref="RunId"/>. When two workers meet, the higher precedence wins. The values are part
/// of the protocol.
/// </summary>
internal enum RunPrecedence : byte
{
    /// <summary>The worker was restarted and has lost its run ID. It joins whichever run it finds, even one that has ended.</summary>
    Returning,

    /// <summary>The worker has generated a random ID and has not met a peer yet.</summary>
    Drawn,

    /// <summary>Several workers have agreed on the ID.</summary>
    Shared,

    /// <summary>The ID comes from a checkpoint.</summary>
    Restored,

    /// <summary>The run has its final model.</summary>
    Ended,
}

/// <summary>
/// Distinguishes runs that use the same cluster name and addresses, such as the trials of a sweep. Every message carries
/// it.
/// </summary>
/// <param name="Value">A random number, on which the workers agree when they meet; 0 for a tool.</param>
/// <param name="Number">The position among the runs of one program, such as the folds of a cross-validation, from 1.</param>
/// <param name="Precedence">The precedence of the ID.</param>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct RunId(uint Value, byte Number, RunPrecedence Precedence)
{
    /// <summary>The number of the next run of the same program. It wraps around to 2, so that 1 always means a new start.</summary>
    public byte NextNumber => (byte)(Number == byte.MaxValue ? 2 : Number + 1);

    /// <summary>
    /// Whether a checkpoint continues with this ID: only if peers share it and the run has not ended, because training on from a final
    /// model is a new run. A replacement always needs it to join a program's later run.
    /// </summary>
    public bool IsResumable => Precedence switch
    {
        RunPrecedence.Shared or RunPrecedence.Restored => true,
        RunPrecedence.Drawn => Number > 1,
        _ => false,
    };

    /// <summary>Returns true if the two workers are in different runs of their programs; otherwise, false.</summary>
    public bool HasOtherNumberThan(in RunId peer)
    {
        if (peer.Value == 0 || Number == peer.Number)
            return false;
        return !Resumes(peer) && !peer.Resumes(this);
    }

    /// <summary>Returns true if the peer is in a later run of its program; otherwise, false.</summary>
    public bool Precedes(in RunId peer)
    {
        if (peer.Number == 1)
            return false;
        if (Number == 1)
            return true;

        // The later numbers wrap around, so compare them by their signed distance.
        return (sbyte)(peer.Number - Number) > 0;
    }

    /// <summary>Returns true if the two workers have resumed different runs; otherwise, false.</summary>
    public bool HasOtherCheckpointThan(in RunId peer) =>
        Precedence == RunPrecedence.Restored && peer.Precedence == RunPrecedence.Restored && Value != peer.Value;

    /// <summary>Returns this worker's ID after it has met a peer; null if the two belong to different runs.</summary>
    /// <param name="peer">The peer's ID.</param>
    /// <param name="isKnown">Whether the peer's process is in this worker's membership table. Its ID may not have converged yet.</param>
    public RunId? Meet(in RunId peer, bool isKnown)
    {
        if (peer.Value == 0)
            return this;
        if (HasOtherNumberThan(peer) || HasOtherCheckpointThan(peer))
            return null;
        if (!isKnown && IsSeparatedByEndFrom(peer))
            return null;
        return new(AgreedValue(peer), Math.Max(Number, peer.Number), PrecedenceAfterMeeting(peer));
    }

    /// <summary>Returns true if the run of one worker has ended, and the other is neither part of it nor returning to it.</summary>
    private bool IsSeparatedByEndFrom(in RunId peer)
    {
        if (Value == peer.Value)
            return false;
        return EitherIs(RunPrecedence.Ended, peer) && !EitherIs(RunPrecedence.Returning, peer);
    }

    /// <summary>Returns the value with the higher precedence, or the smaller of two with the same precedence.</summary>
    private uint AgreedValue(in RunId peer)
    {
        if (Precedence == peer.Precedence)
            return Math.Min(Value, peer.Value);
        return Precedence > peer.Precedence ? Value : peer.Value;
    }

    private RunPrecedence PrecedenceAfterMeeting(in RunId peer)
    {
        if (Precedence == RunPrecedence.Ended)
            return RunPrecedence.Ended;

        // The peer's end does not carry over, because this worker has not accepted the final model yet.
        if (peer.Precedence == RunPrecedence.Ended)
            return RunPrecedence.Shared;
        return EitherIs(RunPrecedence.Restored, peer) ? RunPrecedence.Restored : RunPrecedence.Shared;
    }

    private bool EitherIs(RunPrecedence precedence, in RunId peer) => Precedence == precedence || peer.Precedence == precedence;

    /// <summary>A new process may skip the runs that are finished, but only a checkpoint proves which one it has reached.</summary>
    private bool Resumes(in RunId peer) => Number == 1 && Precedence == RunPrecedence.Restored && Value == peer.Value;
}
