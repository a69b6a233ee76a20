using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The hashes of a piece of a tensor, as they are sent.</summary>
/// <param name="Current">The hash of its values in the snapshot.</param>
/// <param name="Initial">The hash of the values from which the training has started; 0 if it is not known.</param>
internal readonly record struct PieceHash(ulong Current, ulong Initial)
{
    public const int Size = 2 * sizeof(ulong);
}

/// <summary>Provides the hashes by which a download skips the pieces that the receiver already has.</summary>
internal sealed class PieceHashes(ReplicaLedgers ledgers)
{
    /// <summary>The size of the range that one request covers. It is hashed while the receiver's timeout runs.</summary>
    public const int MaxRange = 256 << 20;

    private volatile Start? _start;

    /// <summary>The hash of each piece of the initial weights; empty if they are not known, or other weights have replaced them.</summary>
    public ulong[] Initial
    {
        get => _start is { } start && ledgers.Version is { Loads: 0 } version && version.InitialWeights == start.Weights
            ? start.Hashes
            : [];
        set => _start = new(ledgers.Version.InitialWeights, value);
    }

    public static ulong Of(ReadOnlySpan<byte> values) => XxHash3.HashToUInt64(values);

    /// <summary>Returns one hash for all trained parameters, which is not 0.</summary>
    public static uint OfParameters(ParameterLayout layout, ulong[] hashes)
    {
        ulong[] trained = [.. hashes.Where((_, piece) => layout.Pieces[piece].Tensor.Role == TensorRole.Parameter)];
        return (uint)Of(MemoryMarshal.AsBytes(trained.AsSpan())) | 1;
    }

    /// <summary>Returns a <see cref="PieceHash"/> for each piece in a range of a snapshot.</summary>
    public byte[] Encode(Snapshot snapshot, ByteRange range)
    {
        ulong[] initial = Initial;
        Piece[] pieces = [.. snapshot.Layout.PiecesOf(range)];
        PieceHash[] hashes = [.. pieces.Select(piece => new PieceHash(Of(piece.In(snapshot)), initial.ElementAtOrDefault(piece.Number)))];
        return [.. MemoryMarshal.AsBytes(hashes.AsSpan())];
    }

    private sealed record Start(InitialWeights Weights, ulong[] Hashes);
}
