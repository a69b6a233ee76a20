using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>The worker behind an endpoint. A tool has none.</summary>
/// <remarks>Each link calls it on its own thread, so the calls run concurrently. They must not wait for the training.</remarks>
internal interface IEndpointOwner
{
    /// <summary>Answers the request that has just arrived on a link.</summary>
    ValueTask AnswerAsync(Link link);

    /// <summary>Records the heartbeat or goodbye that has just arrived on a link.</summary>
    void Notified(Link link)
    {
    }

    /// <summary>
    /// Writes the <i>run header</i>: up to 255 bytes about the owner that every message carries, like the metadata of gRPC.
    /// </summary>
    void WriteRunHeader(ref WireWriter writer)
    {
    }

    /// <summary>Called with every message of a peer, before it is answered or returned.</summary>
    void Heard(Link link)
    {
    }

    /// <summary>Explains a refusal between the two sides of a link if their run headers do; otherwise, returns null.</summary>
    Failure? ExplainRefusal(Link link, RefusalReason reason) => null;
}
