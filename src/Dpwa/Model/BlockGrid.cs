using System.Numerics;

namespace Dpwa.Model;

/// <summary>
/// Divides a payload into equal <i>blocks</i>, whose size depends only on the layout. Snapshots share memory block by
/// block, and a download fetches ranges of blocks.
/// </summary>
internal sealed class BlockGrid
{
    /// <summary>The number of blocks to aim for in a small model, so that little memory is lost in the last one.</summary>
    private const int MinCount = 64;

    /// <summary>The limits of the size in bytes. The largest block fits into the second-level cache.</summary>
    private const int MinSize = 64 * 1024, MaxSize = 256 * 1024;

    private readonly long _length;
    private readonly int _shift;

    /// <param name="layout">The layout.</param>
    /// <param name="size">The size of a block in tests: a power of two, at least <see cref="ParameterLayout.Alignment"/>.</param>
    public BlockGrid(ParameterLayout layout, int? size)
    {
        _length = layout.PayloadLength;
        _shift = BitOperations.Log2((ulong)(size ?? Math.Clamp(_length / MinCount, MinSize, MaxSize)));
        Count = BlockAt(_length - 1) + 1;
        Size = (int)Math.Min(1 << _shift, _length);
    }

    /// <summary>The size of the largest block in bytes.</summary>
    public int Size { get; }

    /// <summary>The number of blocks.</summary>
    public int Count { get; }

    /// <summary>Returns the block that contains an offset of a payload.</summary>
    public int BlockAt(long offset) => (int)(offset >> _shift);

    /// <summary>Returns the offset of a block in a payload. That of the one after the last is the length of the payload.</summary>
    public long OffsetOf(int block) => Math.Min(_length, (long)block << _shift);
}
