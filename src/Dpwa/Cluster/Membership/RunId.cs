using System.Runtime.InteropServices;

namespace Dpwa.Cluster.Membership;

/// <summary>
/// The precedence of a worker's <see cref="RunId"/>. When two workers meet, the higher standing wins. The values are part
/// of the protocol.
/// </summary>
internal enum RunStanding : byte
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
/// <param name="Number">The position among the runs of one process, such as the folds of a cross-validation, from 1.</param>
/// <param name="Standing">The precedence of the ID.</param>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct RunId(uint Value, byte Number, RunStanding Standing)
{
    /// <summary>The number of the next run in the same process. It wraps around to 2, so that 1 always means a new process.</summary>
    public byte NextNumber => (byte)(Number == byte.MaxValue ? 2 : Number + 1);

    /// <summary>
    /// Whether a checkpoint continues with this ID: only if peers share it and the run has not ended, because training on from a final
    /// model is a new run. A replacement always needs it to join a program's later run.
    /// </summary>
    public bool IsResumable =>
        this is { Standing: RunStanding.Shared or RunStanding.Restored } or { Standing: RunStanding.Drawn, Number: > 1 };

    /// <summary>Returns true if the two workers are in different runs of their programs; otherwise, false.</summary>
    public bool HasOtherNumberThan(in RunId peer) =>
        peer.Value != 0 && Number != peer.Number && !Resumes(peer) && !peer.Resumes(this);

    /// <summary>Returns true if the peer is in a later run of its program; otherwise, false.</summary>
    public bool Precedes(in RunId peer) => peer.Number != 1 && (Number == 1 || (sbyte)(peer.Number - Number) > 0);

    /// <summary>Returns true if the two workers have resumed different runs; otherwise, false.</summary>
    public bool HasOtherCheckpointThan(in RunId peer) =>
        Standing == RunStanding.Restored && peer.Standing == RunStanding.Restored && Value != peer.Value;

    /// <summary>Returns this worker's ID after it has met a peer; null if the two belong to different runs.</summary>
    /// <param name="peer">The peer's ID.</param>
    /// <param name="isKnown">Whether the peer's process is in this worker's record. Its ID may not have converged yet.</param>
    public RunId? Meet(in RunId peer, bool isKnown)
    {
        if (peer.Value == 0)
            return this;

        // A fresh start never joins a run that has ended, and checkpoints of two experiments are never averaged.
        (RunStanding weaker, RunStanding firmer) = Standing < peer.Standing ? (Standing, peer.Standing) : (peer.Standing, Standing);
        bool hasEnded = firmer == RunStanding.Ended && weaker != RunStanding.Returning && !isKnown && Value != peer.Value;
        if (hasEnded || HasOtherNumberThan(peer) || HasOtherCheckpointThan(peer))
            return null;

        uint value = (Standing, peer.Value).CompareTo((peer.Standing, Value)) >= 0 ? Value : peer.Value;
        RunStanding standing = Standing == RunStanding.Ended || firmer == RunStanding.Restored ? firmer : RunStanding.Shared;
        return new(value, Math.Max(Number, peer.Number), standing);
    }

    /// <summary>A new process may skip the runs that are finished, but only a checkpoint proves which one it has reached.</summary>
    private bool Resumes(in RunId peer) => Number == 1 && Standing == RunStanding.Restored && Value == peer.Value;
}
