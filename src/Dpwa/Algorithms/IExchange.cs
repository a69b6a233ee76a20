using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>A method of exchanging with one peer. <see cref="StepExchange"/> selects the peer, and tries another one if it fails.</summary>
internal interface IExchange
{
    /// <summary>Whether this worker may ask now. The caller holds <see cref="RpcEndpoint.Gate"/>.</summary>
    bool IsFree { get; }

    /// <summary>Whether an exchange that a peer has asked for is under way.</summary>
    bool IsAnswering => false;

    /// <summary>Whether this worker may ask although its last request has not ended. The caller holds the gate.</summary>
    bool MayAskAgain => false;

    /// <summary>Whether a step that has found no free peer should try again. The caller holds the gate.</summary>
    bool IsWorthRetry => false;

    /// <summary>Called on the training thread in each step, before its exchange begins.</summary>
    void StepBegan()
    {
    }

    /// <summary>Asks a peer for an exchange, and carries it out. Returns why there was none.</summary>
    ValueTask<Failure> ExchangeAsync(PeerRecord peer);

    /// <summary>Answers a peer that has asked for an exchange, which is its last message.</summary>
    ValueTask AnswerAsync(Link link);
}
