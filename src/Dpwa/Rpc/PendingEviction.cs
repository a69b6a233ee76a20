using System.Runtime.InteropServices;

namespace Dpwa.Rpc;

/// <summary>
/// Chooses the pending connection that makes room for a new one, so that a flood displaces itself: the oldest of the most frequent
/// source, in the most frequent stage of the handshake.
/// </summary>
internal sealed class PendingEviction(RpcEndpoint endpoint)
{
    /// <summary>Up to this number of connections, all sources count the same: a machine may run several workers.</summary>
    private const int FewPerSource = 8;

    /// <summary>
    /// One in so many new connections displaces a handshake within its grace. Otherwise, a flood with the right timing would take each
    /// place as soon as it is free.
    /// </summary>
    private const int AdmitOneIn = 3;

    /// <summary>The time that a new connection has for its first message before its own source may displace it.</summary>
    private static readonly TimeSpan FirstMessageGrace = TimeSpan.FromMilliseconds(100);

    /// <summary>The same for a whole handshake. It also reduces the handshakes that a flood can cause in a second.</summary>
    private static readonly TimeSpan HandshakeGrace = TimeSpan.FromMilliseconds(300);

    private readonly Dictionary<ulong, int> _bySource = [];

    /// <summary>
    /// Returns the connection to evict. That is the new one if the chosen one has not had its time yet and its source has no more
    /// connections than the new one's: otherwise, a fast flood would end every connection before its first request.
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

        Link newest = pending.Last!.Value, chosen = newest;
        (int OfStage, int OfSource) most = default;
        foreach (Link link in pending)
        {
            (int, int) counts = (byStage[(int)link.Duplex.Stage], CountOfSource(link));
            if (counts.CompareTo(most) > 0)
                (chosen, most) = (link, counts);
        }

        return most.OfSource <= CountOfSource(newest) && IsProtected(chosen) ? newest : chosen;
    }

    private int CountOfSource(Link link) => Math.Max(FewPerSource, _bySource[link.Duplex.Source]);

    private bool IsProtected(Link link)
    {
        TimeSpan age = endpoint.Now - link.LastUsed;
        return link.Duplex.Stage == HandshakeStage.Waiting
            ? age < FirstMessageGrace
            : age < HandshakeGrace && endpoint.Peers.NextRandom(AdmitOneIn) != 0;
    }
}
