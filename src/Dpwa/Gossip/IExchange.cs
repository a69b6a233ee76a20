using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>A method of exchanging with one peer. The caller selects the peer, and tries another one if it fails.</summary>
internal interface IExchange
{
    /// <summary>Whether this worker may ask now.</summary>
    bool IsFree { get; }

    /// <summary>Whether an exchange that a peer has asked for is under way.</summary>
    bool IsAnswering => false;

    /// <summary>Whether this worker may ask although its last request has not ended.</summary>
    bool MayAskAgain => false;

    /// <summary>Whether a step should go on asking, because the link is the limit.</summary>
    bool FillsLink => false;

    /// <summary>
    /// Whether a worker that has finished can go on averaging with those that train, so that they do not forget its data.
    /// </summary>
    bool CanRelay => false;

    /// <summary>Starts or stops accepting offers. Once it has stopped, <see cref="IsAnswering"/> cannot become true.</summary>
    void Accept(bool accepts)
    {
    }

    /// <summary>Asks a peer for an exchange, and carries it out. Returns why there was none.</summary>
    ValueTask<Failure> ExchangeAsync(PeerRecord peer);

    /// <summary>Answers a peer that has asked for an exchange, which is its last message.</summary>
    ValueTask AnswerAsync(Link link);
}
