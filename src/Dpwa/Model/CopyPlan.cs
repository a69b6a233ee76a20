using System.Runtime.InteropServices;

namespace Dpwa.Model;

/// <summary>
/// The blocks of the live model that one sync reads, and those that it has modified. Only these are copied from and to a
/// device.
/// </summary>
internal sealed class CopyPlan(ParameterLayout layout)
{
    private const byte Copied = 1, Changed = 2;

    private readonly byte[] _blocks = new byte[layout.Grid.Count];
    private readonly List<TensorRange> _ranges = [];

    /// <summary>The number of bytes at the start of each piece that every call reads, such as samples.</summary>
    private readonly int[] _alwaysRead = new int[layout.Pieces.Length];

    /// <summary>The number of bytes that <see cref="Load"/> has staged.</summary>
    public long Bytes { get; private set; }

    /// <summary>Starts a plan with a range.</summary>
    public CopyPlan Begin(ModelRange range)
    {
        Array.Clear(_blocks);
        Add(range);
        return this;
    }

    public void Add(ModelRange range) => _blocks.AsSpan(range.FirstBlock, range.Blocks).Fill(Copied);

    public void Add(int block) => _blocks[block] = Copied;

    /// <summary>Includes the first <paramref name="length"/> bytes of a piece in every load.</summary>
    public void AlwaysRead(int piece, int length) => _alwaysRead[piece] = Math.Max(_alwaysRead[piece], length);

    /// <summary>Records that a block of the model was written.</summary>
    public void MarkChanged(int block) => _blocks[block] = Changed;

    /// <summary>Records that a range of the model was written.</summary>
    public void MarkChanged(ModelRange range) => _blocks.AsSpan(range.FirstBlock, range.Blocks).Fill(Changed);

    /// <summary>Brings the planned blocks into host memory.</summary>
    public void Load(IParameterSet model)
    {
        Bytes = Collect(Copied);
        model.Load(CollectionsMarshal.AsSpan(_ranges));
    }

    /// <summary>Copies the changed blocks back, if there are any.</summary>
    public void Store(IParameterSet model)
    {
        if (_blocks.AsSpan().Contains(Changed) && Collect(Changed) > 0)
            model.Store(CollectionsMarshal.AsSpan(_ranges));
    }

    /// <summary>
    /// Collects the ranges of the blocks whose mark is at least <paramref name="mark"/>. Returns their total length in
    /// bytes.
    /// </summary>
    private long Collect(byte mark)
    {
        _ranges.Clear();
        long bytes = 0;
        ReadOnlySpan<Piece> pieces = layout.Pieces.AsSpan();
        for (int i = 0; i < pieces.Length; i++)
        {
            ref readonly Piece piece = ref pieces[i];
            int length = _blocks[piece.Block] >= mark ? piece.Length : mark == Copied ? _alwaysRead[i] : 0;
            if (length == 0)
                continue;
            bytes += length;
            if (_ranges is [.., var last] && last.Tensor == piece.Index && last.Start + last.Length == piece.Start)
                _ranges[^1] = last with { Length = last.Length + length };
            else
                _ranges.Add(new(piece.Index, piece.Start, length));
        }

        return bytes;
    }
}
