using Dpwa.Membership;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>The part of a relay that keeps the model, and answers the requests for it.</summary>
internal interface IRelayStore : IEndpointOwner
{
    /// <summary>The model that is on the disk.</summary>
    ModelOffer Saved { get; }

    /// <summary>The part of its first copy that the relay has downloaded, from 0 to 1; null once it has saved a model.</summary>
    double? FirstCopy => null;

    /// <summary>Whether the disk lacks something that is in memory.</summary>
    bool HasUnsaved { get; }

    /// <summary>The number of saves that have failed.</summary>
    long FailedSaves => 0;

    /// <summary>Whether the last attempt to save has failed.</summary>
    bool HasFailedToSave => false;

    /// <summary>Whether workers can train on. If not, they must be refused, and only <c>dpwa pull</c> gets the weights.</summary>
    bool CanContinue => true;

    /// <summary>Completes after the relay has been closed, once no background work refers to the model.</summary>
    Task Stopped => Task.CompletedTask;

    /// <summary>Whether the files of the model were damaged, and no worker has replaced it since.</summary>
    bool HasLostModel => false;

    /// <summary>Whether the model is that of an earlier save, because the last one is damaged or missing.</summary>
    bool HasEarlierModel => false;

    /// <summary>Saves the model for the last time, before the process exits. Returns false if the disk still lacks some of it.</summary>
    bool SaveAndStop();

    /// <summary>Receives the content of a worker's broadcast, on the thread of its stream.</summary>
    void Hear(Link stream, ReadOnlySpan<byte> broadcast);
}
