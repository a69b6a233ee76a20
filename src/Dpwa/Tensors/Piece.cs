using System.Collections.Immutable;
using Dpwa.Transport.Wire;

namespace Dpwa.Tensors;

/// <summary>A part of a tensor that fits into the CPU cache and is contiguous in every payload.</summary>
/// <param name="Index">The index of the tensor.</param>
/// <param name="Tensor">The tensor.</param>
/// <param name="Start">The offset of the piece in the tensor.</param>
/// <param name="Offset">The offset of the piece in a payload.</param>
/// <param name="Length">The length in bytes; whole elements.</param>
/// <param name="Number">Its index in <see cref="ParameterLayout.Pieces"/>.</param>
internal readonly record struct Piece(int Index, TensorInfo Tensor, int Start, long Offset, int Length, int Number)
{
    /// <summary>Returns the pieces of a layout, in order.</summary>
    public static ImmutableArray<Piece> Of(ParameterLayout layout)
    {
        ImmutableArray<Piece>.Builder pieces = ImmutableArray.CreateBuilder<Piece>(layout.Tensors.Length);
        foreach ((int index, TensorInfo tensor) in layout.Tensors.Index())
        {
            int start = 0;
            while (start < tensor.ByteLength)
            {
                long offset = layout.Offset(index) + start;
                long bytesToBoundary = layout.PieceSize - offset % layout.PieceSize;
                int length = (int)Math.Min(bytesToBoundary, tensor.ByteLength - start);
                pieces.Add(new Piece(index, tensor, start, offset, length, Number: pieces.Count));
                start += length;
            }
        }

        return pieces.ToImmutable();
    }

    /// <summary>The offset in a payload after the last byte.</summary>
    public long End => Offset + Length;

    /// <summary>The bytes of the piece in a payload, with the padding after it.</summary>
    public ByteRange Padded => new(Offset, ParameterLayout.Aligned(End));

    /// <summary>The number of elements.</summary>
    public int Count => Length / Tensor.Type.Size();

    /// <summary>Cuts the piece into parts of nearly equal length with up to <paramref name="maxCount"/> elements.</summary>
    public IEnumerable<Piece> Cut(int maxCount)
    {
        int size = Tensor.Type.Size();
        int parts = (Count - 1) / maxCount + 1;
        for (int part = 0; part < parts; part++)
        {
            int start = Count * part / parts * size;
            int end = Count * (part + 1) / parts * size;
            yield return this with { Start = Start + start, Offset = Offset + start, Length = end - start };
        }
    }

    /// <summary>Returns the part of the piece that lies in a range, which must overlap it.</summary>
    public Piece Within(ByteRange range)
    {
        long offset = Math.Max(Offset, range.Start);
        return this with { Start = Start + (int)(offset - Offset), Offset = offset, Length = (int)(Math.Min(End, range.End) - offset) };
    }

    /// <summary>Returns the bytes of the piece in a payload.</summary>
    public Span<byte> In(IPayload payload) => payload.Slice(Offset, Length).Span;

    /// <summary>Returns the bytes of the piece in a live model.</summary>
    public Span<byte> In(IParameterSet model) => model.Segment(Index).Slice(Start, Length);
}
