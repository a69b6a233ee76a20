using System.Runtime.InteropServices;
using Dpwa.Execution;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// Chooses the pending connection to evict, so that a flood evicts its own connections: the oldest one from the most
/// frequent source, in the most frequent handshake stage.
/// </summary>
internal sealed class PendingEviction(WorkerContext context)
{
    /// <summary>Up to this number of connections, all sources count the same: a machine may run several workers.</summary>
    private const int FewPerSource = 8;

    /// <summary>
    /// One in this many new connections may evict a handshake during its grace period. Otherwise, a well-timed flood could
    /// take every slot as soon as it is free.
    /// </summary>
    private const int AdmitOneIn = 3;

    /// <summary>The grace period for a connection's first message, during which its own source cannot evict it.</summary>
    private static readonly TimeSpan FirstMessageGrace = TimeSpan.FromMilliseconds(100);

    /// <summary>The grace period for a whole handshake. It also limits the rate of handshakes that a flood can cause.</summary>
    private static readonly TimeSpan HandshakeGrace = TimeSpan.FromMilliseconds(300);

    private readonly Dictionary<ulong, int> _bySource = [];

    /// <summary>
    /// Returns the connection to evict. If the candidate is still in its grace period and its source is no more frequent
    /// than the new connection's, the new one is evicted instead. Otherwise, a fast flood would end every connection before
    /// its first request.
    /// </summary>
    /// <param name="pending">The pending connections from the oldest to the new one.</param>
    public Link Choose(LinkedList<Link> pending)
    {
        Span<int> byStage = stackalloc int[(int)HandshakeStage.Authenticated + 1];
        _bySource.Clear();
        foreach (Link link in pending)
        {
            byStage[(int)link.Duplex.Stage]++;
            CollectionsMarshal.GetValueRefOrAddDefault(_bySource, link.Duplex.Source, out _)++;
        }

        Link newest = pending.Last!.Value;
        Link chosen = newest;
        (int OfStage, int OfSource) most = default;
        foreach (Link link in pending)
        {
            (int, int) counts = (byStage[(int)link.Duplex.Stage], CountOfSource(link));
            if (counts.CompareTo(most) > 0)
            {
                chosen = link;
                most = counts;
            }
        }

        if (most.OfSource > CountOfSource(newest))
            return chosen;
        return IsProtected(chosen) ? newest : chosen;
    }

    private int CountOfSource(Link link) => Math.Max(FewPerSource, _bySource[link.Duplex.Source]);

    private bool IsProtected(Link link)
    {
        TimeSpan age = context.Now - link.LastUsed;
        if (link.Duplex.Stage == HandshakeStage.Waiting)
            return age < FirstMessageGrace;
        if (age >= HandshakeGrace)
            return false;
        return context.Peers.NextRandom(AdmitOneIn) != 0;
    }
}
