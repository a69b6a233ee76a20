using Dpwa.Cluster.Membership;
using Dpwa.Run.StateTransfer;

namespace Dpwa.Keeping;

internal static class ManifestExtensions
{
    /// <summary>Returns true if a stamp comes from the same training of the program as a model, with the same settings.</summary>
    public static bool IsOfSameTraining(this Manifest model, in RunStamp stamp) =>
        stamp.Run.Number == model.Offer.Run && stamp.ConflictWith(model.Stamp) is null;
}
