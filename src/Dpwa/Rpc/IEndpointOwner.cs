using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>The worker behind an endpoint. A tool has none.</summary>
internal interface IEndpointOwner
{
    /// <summary>Adds the worker's state to a message.</summary>
    MessageHeader Stamp(in MessageHeader message);

    /// <summary>Answers the request that has just arrived on a link.</summary>
    ValueTask AnswerAsync(Link link);

    /// <summary>Records the heartbeat or goodbye that has just arrived on a link.</summary>
    void Notified(Link link);
}
