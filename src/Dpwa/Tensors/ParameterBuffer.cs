using Dpwa.Transport.Wire;

namespace Dpwa.Tensors;

/// <summary>The values of a model in host memory, arranged as they are sent. No piece crosses the end of a chunk.</summary>
/// <param name="layout">The layout.</param>
/// <param name="memoryAt">Returns the memory for an offset and a length, aligned like the tensors in it.</param>
internal class ParameterBuffer(ParameterLayout layout, Func<long, int, Memory<byte>> memoryAt)
    : ChunkedPayload(layout.PayloadLength, memoryAt)
{
    public ParameterLayout Layout { get; } = layout;

    public void CopyTo(ParameterBuffer other)
    {
        foreach (Piece piece in other == this ? [] : Layout.Pieces)
            piece.In(this).CopyTo(piece.In(other));
    }
}
