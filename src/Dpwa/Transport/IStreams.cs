using Dpwa.Peers;

namespace Dpwa.Transport;

/// <summary>Processes a packet, on the thread of its stream. Returns false if it is malformed.</summary>
/// <param name="origin">The worker that has written it.</param>
/// <param name="neighbor">The worker that has forwarded it. If none has, or only a relay, it is the origin.</param>
/// <param name="packet">The packet.</param>
internal delegate bool PacketHandler(ulong origin, PeerRecord neighbor, ReadOnlySpan<byte> packet);

/// <summary>The method that uses some <see cref="IStreams"/>.</summary>
/// <param name="Method">Its name, which the peers must share.</param>
/// <param name="Receive">Called with each packet.</param>
/// <param name="Contacts">Reports the failures.</param>
internal sealed record StreamOwner(string Method, PacketHandler Receive, IContactLog? Contacts = null);

/// <summary>Streams of packets to and from every peer that can be reached, for one run. Packets may be dropped, but never repeat.</summary>
internal interface IStreams
{
    INeighbors Neighbors { get; }

    /// <summary>The share of the peers' recent broadcasts that has not arrived.</summary>
    double MissedShare { get; }

    /// <summary>Forgets the missed broadcasts, because the model has been replaced.</summary>
    void ResetMissedShare();

    /// <summary>Starts to open streams.</summary>
    void Start();

    /// <summary>Answers a peer's stream request, and serves the stream until it ends.</summary>
    ValueTask AnswerAsync(ICall call);

    /// <summary>Ends all streams.</summary>
    void Close();
}

/// <summary>The measurements of the streams that carry this worker's broadcasts.</summary>
internal interface ILinkSpeeds
{
    /// <summary>The number of streams on which each broadcast is sent.</summary>
    int Streams { get; }

    /// <summary>The longest round trip of a stream, without any queue. Through a relay, it counts twice.</summary>
    TimeSpan RoundTrip { get; }

    /// <summary>Whether a stream of this worker or of a forwarder <see cref="Rpc.IDuplex.IsLossy"/>.</summary>
    bool IsLossy { get; }

    /// <summary>Returns the bytes per second that all streams together can carry, if each is as fast as the median one.</summary>
    double UsualRate();

    /// <summary>Returns the bytes per second of the link that the slowest stream uses; 0 if that is not known.</summary>
    double BottleneckRate();
}

/// <summary>Sends packets to the peers that have a stream. No member waits.</summary>
internal interface INeighbors : ILinkSpeeds
{
    /// <summary>The number of workers whose broadcasts reach this one, directly or through a neighbor.</summary>
    int Sources { get; }

    /// <summary>Whether there is a stream to a relay that keeps the model.</summary>
    bool FeedsRelay { get; }

    /// <summary>Whether this worker's broadcasts reach all of those workers too.</summary>
    bool ReachesSources { get; }

    /// <summary>Returns true if there is a stream to a peer; otherwise, false.</summary>
    bool SendsTo(ulong peer);

    /// <summary>Returns true if this worker's broadcasts reach a peer, directly or through a neighbor; otherwise, false.</summary>
    bool Reaches(ulong peer);

    /// <summary>Queues a packet for all neighbors.</summary>
    void Broadcast(ReadOnlySpan<byte> packet);

    /// <summary>Queues a packet for one neighbor.</summary>
    void Send(ulong peer, ReadOnlySpan<byte> packet);

    /// <summary>Whether a packet takes far longer than its link's rate explains, as in an outage.</summary>
    bool IsStalled { get; }

    /// <summary>Returns the size of the next packet in bytes, given the expected time until the packet after that.</summary>
    double Budget(TimeSpan interval);

    /// <summary>Returns true if the packets that were queued until a time are under way, and not overdue; otherwise, false.</summary>
    bool IsSending(TimeSpan queuedAt);
}

/// <summary>Checks the peers whose broadcasts come through a relay, which sends no request by which to refuse them.</summary>
internal interface IRunCheck
{
    /// <summary>The parts of this worker's run header that its peers check.</summary>
    byte[] Header { get; }

    /// <summary>Returns true if a peer with an untrusted <see cref="Header"/> belongs to this worker's run; otherwise, false.</summary>
    bool Admits(PeerRecord peer, ReadOnlySpan<byte> header);

    /// <summary>Returns true if a peer's heartbeats arrive, and say that it trains; otherwise, false.</summary>
    bool IsTraining(ulong peer);
}

/// <summary>Records and reports how the attempts to reach peers end.</summary>
internal interface IContactLog
{
    /// <summary>Updates the peer's score and back-off, and logs the first failure of each kind. <c>default</c> is a success.</summary>
    void Note(PeerRecord peer, in Failure failure, TimeSpan cost = default);

    /// <summary>Like <see cref="Note"/>, and reports a failure in the result of the step. Returns true for a success.</summary>
    bool Ended(PeerRecord peer, Failure failure, TimeSpan cost);

    /// <summary>Returns a failure with its likely cause. For a different model, it asks the peer which tensor differs.</summary>
    ValueTask<Failure> ExplainAsync(PeerRecord peer, Failure failure);
}
