using Dpwa.Membership;
using Dpwa.StateTransfer;

namespace Dpwa.Relays.Store;

internal static class ManifestExtensions
{
    /// <summary>Returns true if a header comes from the same training of the program as a model, with the same settings.</summary>
    public static bool IsOfSameTraining(this Manifest model, in SenderHeader header) =>
        header.Run.Number == model.Offer.Run && header.ConflictWith(model.Header) is null;
}
