namespace Dpwa.Model;

/// <summary>A run of consecutive pieces of a layout: the part of a model that an exchange covers.</summary>
/// <param name="FirstPiece">The index of the first piece.</param>
/// <param name="EndPiece">The index after the last piece.</param>
/// <param name="Start">The offset of the first byte in a payload.</param>
/// <param name="End">The offset after the last byte, including the padding of the last tensor.</param>
internal readonly record struct ModelRange(int FirstPiece, int EndPiece, long Start, long End)
{
    /// <summary>The length in bytes.</summary>
    public long Length => End - Start;

    /// <summary>Returns the range of some pieces of a layout.</summary>
    public static ModelRange Of(ParameterLayout layout, int firstPiece, int endPiece)
    {
        return new(firstPiece, endPiece, OffsetOf(firstPiece), OffsetOf(endPiece));

        long OffsetOf(int piece) => piece < layout.Pieces.Length ? layout.Pieces[piece].Offset : layout.PayloadLength;
    }

    public ReadOnlySpan<Piece> PiecesOf(ParameterLayout layout) => layout.Pieces.AsSpan()[FirstPiece..EndPiece];

    /// <summary>Returns the part that this range has in common with another one, which it overlaps.</summary>
    public ModelRange Intersect(ModelRange other) => new(
        Math.Max(FirstPiece, other.FirstPiece), Math.Min(EndPiece, other.EndPiece), Math.Max(Start, other.Start), Math.Min(End, other.End));

    public bool Contains(in Piece piece) => piece.Offset >= Start && piece.Offset < End;
}
