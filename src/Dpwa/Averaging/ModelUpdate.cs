using System.Collections.Immutable;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>Copies a whole model into a snapshot, and averages a whole payload into a model.</summary>
internal static class ModelUpdate
{
    /// <summary>
    /// The size in bytes from which snapshots are written past the caches. With two workers and 32 MB of cache, this
    /// reduced the time of exchanges of 10 MB or more by a tenth.
    /// </summary>
    private const long MinNonTemporalBytes = 8 << 20;

    /// <summary>Whether snapshots with this layout are written past the caches.</summary>
    public static bool UsesNonTemporalStores(ParameterLayout layout) => layout.PayloadLength >= MinNonTemporalBytes;

    /// <summary>
    /// Copies the model into a snapshot that nobody leases. Returns true if all values are finite; otherwise, false, and the
    /// snapshot must not be published.
    /// </summary>
    public static bool Publish(IParameterSet model, Snapshot snapshot)
    {
        ImmutableArray<Piece> pieces = snapshot.Layout.Pieces;
        bool nonTemporal = UsesNonTemporalStores(snapshot.Layout);

        // Copies backwards. The caches still hold the end of the model, which was averaged last; and readers start with
        // the beginning of the snapshot, which is then written last.
        for (int i = pieces.Length - 1; i >= 0; i--)
        {
            if (!FiniteCopy.Copy(pieces[i].In(model), pieces[i].In(snapshot), pieces[i].Tensor.Type, nonTemporal))
                return false;
        }

        return true;
    }

    /// <summary>
    /// Averages the model with a payload that has been checked: <c>x ← (1−a)·x + a·peer</c>. With a = 1 it becomes the peer's, bit
    /// for bit.
    /// </summary>
    public static void Mix(IParameterSet model, ParameterLayout layout, IPayload peer, double a)
    {
        foreach (Piece piece in layout.Pieces)
        {
            // Averaging with the factor 1 would keep a NaN.
            if (a == 1)
                piece.In(peer).CopyTo(piece.In(model));
            else
                Mixing.Interpolate(piece.In(model), piece.In(peer), a, piece.Tensor.Type);
        }
    }
}
