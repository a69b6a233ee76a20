using Dpwa.Membership;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>The part of a relay that keeps the model, and answers the requests for it.</summary>
internal interface IModelStore : IEndpointOwner
{
    /// <summary>The model that is on the disk.</summary>
    ModelOffer Saved { get; }

    /// <summary>Whether the disk lacks something that is in memory.</summary>
    bool HasUnsaved { get; }

    /// <summary>Saves the model for the last time, before the process exits. Returns false if the disk still lacks some of it.</summary>
    bool SaveAndStop();

    /// <summary>Receives the content of a worker's broadcast, on the thread of its stream.</summary>
    void Hear(Link stream, ReadOnlySpan<byte> broadcast);
}
