using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Membership;

/// <summary>Applies the checks that a peer's request for a stream would have to pass to the header that a relay has passed on.</summary>
internal sealed class HeaderCheck(Heartbeats heartbeats) : IRunCheck
{
    /// <remarks>It has no step and no phase, because the relay sends each change to all workers.</remarks>
    public byte[] Header
    {
        get
        {
            byte[] bytes = new byte[byte.MaxValue];
            var writer = new WireWriter(bytes);
            SenderHeader header = heartbeats.Header with { Experiment = heartbeats.Experiments.Own?.Hash ?? 0 };
            header.WriteForWorker(ref writer);
            return bytes[..writer.Length];
        }
    }

    public bool Admits(PeerRecord peer, ReadOnlySpan<byte> header)
    {
        var theirs = SenderHeader.Read(new WireReader(header));
        SenderHeader own = heartbeats.Header;
        if (theirs.Experiment == 0 || heartbeats.Experiments.Own is null || !own.TrainsLike(theirs))
            return false;
        if (own.Run.Meet(theirs.Run, isKnown: false) is null || own.ConflictWith(theirs) is not null)
            return false;

        // If the experiments have different hashes, this starts their comparison, and a later call has the result.
        heartbeats.Experiments.Heard(peer, theirs);
        return heartbeats.Experiments.RefusalOf(peer.Id, theirs) is null;
    }

    public bool IsTraining(ulong peer) => heartbeats.View.Find(peer) is { IsTraining: true };
}
