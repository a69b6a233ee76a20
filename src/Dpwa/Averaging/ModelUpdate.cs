using System.IO.Hashing;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>The operations that read or write a live model.</summary>
internal static class ModelUpdate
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
    public static bool Publish(IParameterSet model, Snapshot snapshot)
    {
        ReadOnlySpan<Piece> pieces = snapshot.Layout.Pieces.AsSpan();
        bool nonTemporal = UsesNonTemporalStores(snapshot.Length);

        // Copy backwards for cache locality: the end of the model was averaged last, and readers start at the beginning.
        for (int i = pieces.Length - 1; i >= 0; i--)
        {
            if (!Copy(pieces[i].In(model), pieces[i].In(snapshot), pieces[i].Tensor.Type, nonTemporal))
                return false;
        }

        return true;
    }

    /// <summary>
    /// Applies the updates from exchanges to the live model, <c>x ← x + (newest − synced)</c>, and
    /// copies the result to the next snapshot. Returns true if the result is finite.
    /// </summary>
    /// <param name="model">The live model.</param>
    /// <param name="plan">The plan, in which the blocks that change are marked.</param>
    /// <param name="newest">The shared state.</param>
    /// <param name="synced">The shared state at the last call.</param>
    /// <param name="next">The snapshot for the result, or null.</param>
    public static bool Sync(IParameterSet model, CopyPlan plan, Snapshot newest, Snapshot synced, Snapshot? next)
    {
        bool nonTemporal = next is not null && UsesNonTemporalStores(plan.Bytes), isFinite = true;
        foreach (ref readonly Piece piece in newest.Layout.Pieces.AsSpan())
        {
            TensorInfo tensor = piece.Tensor;
            Span<byte> x = piece.In(model), to = next is null ? default : piece.In(next);
            bool hasNews = !newest.Shares(synced, piece.Block);
            bool isUsable = hasNews
                ? Mixing.Add(x, piece.In(newest), piece.In(synced), to, tensor, nonTemporal)
                : Copy(x, to, tensor.Type, nonTemporal);
            if (!isUsable && tensor.Role != TensorRole.Parameter)
            {
                // One bad batch can make a running variance non-finite. Restore only the statistic, and keep the weights'
                // update.
                piece.In(newest).CopyTo(x);
                isUsable = hasNews = Copy(x, to, tensor.Type, nonTemporal: false);
            }

            if (hasNews)
                plan.MarkChanged(piece.Block);
            isFinite &= isUsable;
        }

        FiniteCopy.Fence();
        return isFinite;
    }

    /// <summary>
    /// Adds the training progress in blocks read from a device to the shared state, <c>next ← x + (newest − synced)</c>,
    /// and stores x as the blocks' synced version. Returns true if both are finite, or null if there is no free memory.
    /// </summary>
    /// <param name="read">The blocks. Their values are overwritten.</param>
    /// <param name="newest">The shared state.</param>
    /// <param name="synced">The shared state that the live model already included when the blocks were read.</param>
    /// <param name="next">The snapshot for the result, without blocks.</param>
    public static bool? AddProgress(StagedBlocks read, Snapshot newest, Snapshot synced, Snapshot next)
    {
        bool nonTemporal = UsesNonTemporalStores(read.Bytes), isFinite = true;
        for (int block = 0; block < newest.Layout.Grid.Count; block++)
            next.Share(newest, block);
        foreach (int block in read.Blocks)
        {
            bool hasNews = !newest.Shares(synced, block);
            next.Share(read.Version, block); // releases the block's memory
            if (!read.Version.TryAllocate(block) || (hasNews && !next.TryAllocate(block)))
                return null;
            if (!hasNews)
                next.Share(read.Version, block);
            foreach (ref readonly Piece piece in newest.Layout.PiecesOf(block, block + 1))
            {
                Span<byte> x = read.SpanOf(piece);
                isFinite &= FiniteCopy.Copy(x, piece.In(read.Version), piece.Tensor.Type, nonTemporal)
                    && (!hasNews || Mixing.Add(x, piece.In(newest), piece.In(synced), piece.In(next), piece.Tensor, nonTemporal));
            }
        }

        FiniteCopy.Fence();
        return isFinite;
    }

    /// <summary>
    /// Averages a range of the model with a payload that has been checked: <c>x ← (1−a)·x + a·peer</c>. With a = 1 it becomes the peer's,
    /// bit for bit.
    /// </summary>
    public static void Mix(IParameterSet model, ModelRange range, IPayload peer, double a)
    {
        foreach (Piece piece in range.PiecesOf(model.Layout))
        {
            Span<byte> x = piece.In(model);

            // Averaging with the factor 1 would keep a NaN.
            if (a == 1)
                piece.In(peer).CopyTo(x);
            else
                Mixing.Interpolate(x, piece.In(peer), a, piece.Tensor.Type);
        }
    }

    /// <summary>Returns a hash of the trained parameters, which is not 0.</summary>
    public static uint Hash(IParameterSet model)
    {
        ulong hash = 0;
        foreach (Piece piece in model.Layout.Pieces)
        {
            if (piece.Tensor.Role == TensorRole.Parameter)
                hash = XxHash3.HashToUInt64(piece.In(model), (long)hash);
        }

        return (uint)hash | 1;
    }

    private static bool Copy(ReadOnlySpan<byte> x, Span<byte> to, ElementType type, bool nonTemporal) =>
        to.IsEmpty ? FiniteCopy.IsFinite(x, type) : FiniteCopy.Copy(x, to, type, nonTemporal);
}
