using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport;

/// <summary>Makes calls to peers. The run and the methods reach the network only through the interfaces of this folder.</summary>
/// <remarks><see cref="SmallCalls"/> has the shortcuts for calls without a model.</remarks>
internal interface ITransport
{
    /// <summary>The peers to which a connection is open, once for each connection.</summary>
    IEnumerable<ulong> ConnectedPeers { get; }

    IConnectionPool Pool { get; }

    /// <summary>Returns true if a call to a peer needs no new connection, whichever side has opened one; otherwise, false.</summary>
    bool IsConnected(ulong peer);

    /// <summary>Sends a request, after this worker's earlier calls to that peer have ended. Dispose the response to end the call.</summary>
    ValueTask<ResponseLease> AskAsync<T>(PeerRecord peer, T request)
        where T : IMessage;

    /// <summary>
    /// Negotiates shared memory with a peer, unless that is already done. Returns a failure if the peer does not answer, or if the options
    /// demand shared memory and there is none.
    /// </summary>
    ValueTask<Failure> ShareMemoryAsync(PeerRecord peer);
}

/// <summary>
/// Lets a pairwise method choose peers that cost no connection attempt, and tells the transport which connections to keep.
/// </summary>
internal interface IConnectionPool
{
    /// <summary>The maximum number of connections that are opened in the background. Each blocks a thread.</summary>
    const int MaxConnecting = 16;

    /// <summary>
    /// Whether this worker opens connections in the background before it needs them, because an attempt has timed out, or peers may be
    /// behind NAT.
    /// </summary>
    bool ConnectsAhead { get; set; }

    /// <summary>Whether one exchange serves both workers, so that they need only one connection.</summary>
    bool ExchangesAreMutual { get; set; }

    /// <summary>Whether no exchange should start because of <c>max_upload</c>.</summary>
    bool IsThrottled { get; }

    /// <summary>Returns true if an exchange with a peer would use an open connection; otherwise, false.</summary>
    bool IsReady(PeerRecord peer);

    /// <summary>Returns the peers of the connections that this worker has opened and kept, the newest first.</summary>
    PeerRecord[] Kept();

    /// <summary>Closes the connection after an exchange if it is unlikely to be reused, to free a thread on both sides.</summary>
    void Finished(PeerRecord peer);

    /// <summary>Closes the connection that this worker has opened to a peer, unless it could be hard to open again.</summary>
    void Release(ulong peer);
}

/// <summary>The response of a peer. Its holder owns the connection for the transfer that follows.</summary>
/// <param name="Call">The call; null if there is no response.</param>
/// <param name="Failure">The refusal or the failure, or <c>default</c> if the peer has accepted.</param>
/// <param name="Cause">The underlying exception, if any.</param>
internal readonly record struct ResponseLease(ICall? Call, Failure Failure, Exception? Cause = null) : IDisposable
{
    /// <summary>Lets the next request to the peer go ahead.</summary>
    public (Action<ulong>? End, ulong Peer) Turn { get; init; }

    /// <summary>Ends the call.</summary>
    public void Dispose()
    {
        Call?.Release();
        Turn.End?.Invoke(Turn.Peer);
    }
}
