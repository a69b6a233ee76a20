namespace Dpwa.Peers;

/// <summary>The relay that a worker uses. It can be called like a peer, but is not one of the workers.</summary>
/// <param name="Address">Its address.</param>
/// <param name="Keeps">Whether it keeps the model, and so wants to hear all broadcasts.</param>
internal sealed record RelayContact(WorkerAddress Address, bool Keeps)
{
    public PeerRecord Record { get; } = new(NameHash.Of(Address.Name)) { Route = PeerRoute.Direct };
}
