using Dpwa.Transport.Wire;

namespace Dpwa.Tensors.Averaging;

/// <summary>The operations that read or write a live model.</summary>
/// <remarks>
/// The <i>live model</i> is the set of tensors that the program trains, and a <i>snapshot</i> is a copy that peers may
/// read. Each operation goes through the model piece by piece, and the copies check for NaNs and infinities on the way.
/// This class takes no locks: the caller must have staged the model in host memory, and must keep it from changing
/// meanwhile.
/// </remarks>
internal static class LiveKernels
{
    /// <summary>
    /// The size in bytes from which snapshots are written with non-temporal stores, past the caches. With two workers and 32 MB of cache,
    /// this reduced the time of exchanges of 10 MB or more by a tenth.
    /// </summary>
    private const long MinNonTemporalBytes = 8 << 20;

    public static bool UsesNonTemporalStores(long bytes) => bytes >= MinNonTemporalBytes;

    /// <summary>
    /// Copies the model into a snapshot that has no readers. Returns false if a value is not finite, in which case the
    /// snapshot must not be published.
    /// </summary>
    public static bool Publish(IParameterSet model, ParameterBuffer snapshot)
    {
        ReadOnlySpan<Piece> pieces = snapshot.Layout.Pieces.AsSpan();
        bool nonTemporal = UsesNonTemporalStores(snapshot.Length);

        // Copy backwards for cache locality: the end of the model was averaged last, and readers start at the beginning.
        bool isFinite = true;
        for (int i = pieces.Length - 1; i >= 0 && isFinite; i--)
            isFinite = FiniteCopy.Copy(pieces[i].In(model), pieces[i].In(snapshot), pieces[i].Tensor.Type, nonTemporal);
        FiniteCopy.Fence();
        return isFinite;
    }

    /// <summary>
    /// Applies the updates from exchanges to the live model, <c>x ← x + (newest − synced)</c>, and
    /// copies the result to the next snapshot. Returns true if the result is finite.
    /// </summary>
    /// <param name="model">The live model.</param>
    /// <param name="newest">The shared state.</param>
    /// <param name="synced">The shared state at the last call.</param>
    /// <param name="next">The snapshot for the result, or null.</param>
    /// <param name="hasChanged">Whether the live model has been written.</param>
    public static bool Sync(IParameterSet model, ParameterBuffer newest, ParameterBuffer synced, ParameterBuffer? next, out bool hasChanged)
    {
        bool nonTemporal = next is not null && UsesNonTemporalStores(newest.Length);
        bool isFinite = true;
        hasChanged = newest != synced;
        foreach (ref readonly Piece piece in newest.Layout.Pieces.AsSpan())
        {
            TensorInfo tensor = piece.Tensor;
            Span<byte> x = piece.In(model);
            Span<byte> to = next is null ? default : piece.In(next);
            bool isUsable = newest != synced
                ? Mixing.Add(x, piece.In(newest), piece.In(synced), to, tensor, nonTemporal)
                : FiniteCopy.Copy(x, to, tensor.Type, nonTemporal);
            if (!isUsable && tensor.Role != TensorRole.Parameter)
            {
                // One bad batch can make a running variance non-finite. Restore only the statistic, and keep the weights' update.
                piece.In(newest).CopyTo(x);
                isUsable = FiniteCopy.Copy(x, to, tensor.Type, nonTemporal);
                hasChanged = true;
            }

            isFinite &= isUsable;
        }

        FiniteCopy.Fence();
        return isFinite;
    }

    /// <summary>
    /// Averages the pieces in a range with a payload that has been checked: <c>x ← (1−a)·x + a·peer</c>. With a = 1 it becomes the peer's,
    /// bit for bit.
    /// </summary>
    public static void Mix(IParameterSet model, ByteRange range, IPayload peer, double a)
    {
        foreach (Piece piece in model.Layout.PiecesOf(range))
        {
            Span<byte> x = piece.In(model);

            // Averaging with the factor 1 would keep a NaN.
            if (a == 1)
                piece.In(peer).CopyTo(x);
            else
                Mixing.Interpolate(x, piece.In(peer), a, piece.Tensor.Type);
        }
    }
}
