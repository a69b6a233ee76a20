using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>A method of exchanging with one peer. The caller selects the peer, and tries another one if it fails.</summary>
internal interface IExchange
{
    /// <summary>Whether this worker may start an exchange now.</summary>
    bool IsFree { get; }

    /// <summary>Whether an exchange that a peer has asked for is in progress.</summary>
    bool IsAnswering => false;

    /// <summary>Whether this worker may start an exchange while its previous one is still in progress.</summary>
    bool MayAskAgain => false;

    /// <summary>Whether a step should start further exchanges to keep the link busy.</summary>
    bool FillsLink => false;

    /// <summary>
    /// Whether a finished worker can keep averaging with peers that still train, so that the model does not forget its
    /// data.
    /// </summary>
    bool CanRelay => false;

    /// <summary>Starts or stops accepting offers. Once it has stopped, <see cref="IsAnswering"/> cannot become true.</summary>
    void Accept(bool accepts)
    {
    }

    /// <summary>Requests an exchange with a peer and carries it out. Returns the failure, or <c>default</c> on success.</summary>
    ValueTask<Failure> ExchangeAsync(PeerRecord peer);

    /// <summary>Handles the exchange request that has just arrived on a link.</summary>
    ValueTask AnswerAsync(Link link);
}
