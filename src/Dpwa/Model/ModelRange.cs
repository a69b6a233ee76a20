namespace Dpwa.Model;

/// <summary>A run of consecutive blocks of a layout: the fragment of a model that a transfer covers, or all of it.</summary>
/// <param name="FirstBlock">The index of the first block.</param>
/// <param name="EndBlock">The index after the last block.</param>
/// <param name="Start">The offset of the first byte in a payload.</param>
/// <param name="End">The offset after the last byte, including the padding of the last tensor.</param>
internal readonly record struct ModelRange(int FirstBlock, int EndBlock, long Start, long End)
{
    /// <summary>The length in bytes.</summary>
    public long Length => End - Start;

    /// <summary>The number of blocks.</summary>
    public int Blocks => EndBlock - FirstBlock;

    /// <summary>Returns a range of a small body, which has no blocks.</summary>
    public static ModelRange OfBytes(long start, long end) => new(0, 0, start, end);

    public ReadOnlySpan<Piece> PiecesOf(ParameterLayout layout) => layout.PiecesOf(FirstBlock, EndBlock);

    public bool Contains(int block) => block >= FirstBlock && block < EndBlock;
}
