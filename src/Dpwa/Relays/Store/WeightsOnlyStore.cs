using Dpwa.Membership;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays.Store;

/// <summary>Gives <c>dpwa pull</c> the weights of a kept run whose description cannot be read.</summary>
/// <remarks>
/// Without its ledger, the run would begin again at step 0, and its first save would replace the only copy of the weights. So this
/// store never writes, and a worker that reads its manifest refuses to train.
/// </remarks>
internal sealed class WeightsOnlyStore(PassiveCopy copy) : IRelayStore
{
    public ModelOffer Saved => copy.Manifest.Offer;

    public bool HasUnsaved => false;

    public bool CanContinue => false;

    public bool SaveAndStop() => true;

    public void Hear(Link stream, ReadOnlySpan<byte> broadcast)
    {
    }

    public void WriteRunHeader(ref WireWriter writer) => copy.Manifest.Header.Write(ref writer);

    public ValueTask AnswerAsync(Link link) =>
        link.Message.Type == MessageType.ManifestRequest ? copy.Manifest.SendAsync(link) : copy.AnswerDownloadAsync(link);
}
