using System.Runtime.InteropServices;
using Dpwa.Transport.Wire;

namespace Dpwa.Tensors.Staging;

/// <summary>The pieces of the live model that a call reads, and those that it has changed. Only these are staged.</summary>
internal sealed class CopyPlan(ParameterLayout layout)
{
    // The marks of a piece. One that is not planned has 0, and one that has changed also counts as copied.
    private const byte Copied = 1;
    private const byte Changed = 2;

    private readonly byte[] _marks = new byte[layout.Pieces.Length];
    private readonly List<TensorRange> _ranges = [];

    /// <summary>The number of bytes at the start of each piece that every call reads, such as samples.</summary>
    private readonly int[] _alwaysRead = new int[layout.Pieces.Length];

    /// <summary>Starts a plan with a range.</summary>
    public CopyPlan Begin(ByteRange range)
    {
        Array.Clear(_marks);
        foreach (ref readonly Piece piece in layout.PiecesOf(range))
            Add(piece);
        return this;
    }

    public void Add(in Piece piece) => _marks[piece.Number] = Copied;

    /// <summary>Includes a piece, or a part at its start, in every load.</summary>
    public void AlwaysRead(in Piece part) => _alwaysRead[part.Number] = Math.Max(_alwaysRead[part.Number], part.Length);

    public void MarkChanged(in Piece piece) => _marks[piece.Number] = Changed;

    /// <summary>Records that all planned pieces have been written.</summary>
    public void MarkAllChanged() => _marks.AsSpan().Replace(Copied, Changed);

    /// <summary>Brings the planned pieces into host memory.</summary>
    public void Load(IParameterSet model) => model.Load(RangesOf(Copied));

    /// <summary>Copies the changed pieces back, if there are any.</summary>
    public void Store(IParameterSet model)
    {
        if (_marks.Contains(Changed))
            model.Store(RangesOf(Changed));
    }

    /// <summary>Returns the ranges of the pieces whose mark is at least <paramref name="mark"/>.</summary>
    private ReadOnlySpan<TensorRange> RangesOf(byte mark)
    {
        _ranges.Clear();
        foreach (ref readonly Piece piece in layout.Pieces.AsSpan())
        {
            int length = 0;
            if (_marks[piece.Number] >= mark)
                length = piece.Length;
            else if (mark == Copied)
                length = _alwaysRead[piece.Number];
            if (length == 0)
                continue;
            if (_ranges is [.., var last] && last.Tensor == piece.Index && last.Start + last.Length == piece.Start)
                _ranges[^1] = last with { Length = last.Length + length };
            else
                _ranges.Add(new(piece.Index, piece.Start, length));
        }

        return CollectionsMarshal.AsSpan(_ranges);
    }
}
