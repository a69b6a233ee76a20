using Dpwa.Peers;

namespace Dpwa.Methods.Pairwise;

/// <summary>A method of exchanging with one peer. The caller selects the peer, and tries another one if it fails.</summary>
internal interface IExchange
{
    /// <summary>Whether this worker may start an exchange now.</summary>
    bool IsFree { get; }

    /// <summary>Whether an exchange that a peer has asked for is in progress.</summary>
    bool IsAnswering => false;

    /// <summary>Whether this worker may start an exchange while its previous one is still in progress.</summary>
    bool MayAskAgain => false;

    /// <summary>Requests an exchange with a peer and carries it out. Returns the failure, or <c>default</c> on success.</summary>
    ValueTask<Failure> ExchangeAsync(PeerRecord peer);
}
