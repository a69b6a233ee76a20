using System.Runtime.CompilerServices;
using Dpwa.Model;

namespace Dpwa.Codecs;

/// <summary>
/// Divides a layout into quantization groups, each with its own scale. Groups never span pieces, because different tensors
/// change at different rates.
/// </summary>
internal sealed class QuantizedLayout
{
    private static readonly ConditionalWeakTable<ParameterLayout, QuantizedLayout> Known = [];

    /// <summary>For each block, the number of groups and of encoded bytes before it.</summary>
    private readonly (int Groups, long Bytes)[] _before;

    private QuantizedLayout(ParameterLayout layout)
    {
        _before = new (int, long)[layout.Grid.Count + 1];
        (int groups, long bytes) = (0, 0);
        foreach (Piece piece in layout.Pieces)
        {
            (int whole, int rest) = Math.DivRem(piece.Length / piece.Tensor.Type.Size(), Quantizer.Group);
            groups += whole + Math.Sign(rest);
            bytes += whole * Quantizer.EncodedLength(Quantizer.Group) + (rest > 0 ? Quantizer.EncodedLength(rest) : 0);
            _before[piece.Block + 1] = (groups, bytes);
        }
    }

    /// <summary>The number of groups.</summary>
    public int Count => _before[^1].Groups;

    public static QuantizedLayout Of(ParameterLayout layout) => Known.GetValue(layout, static layout => new(layout));

    /// <summary>Returns the groups of a range in order, each as a part of its piece.</summary>
    public static IEnumerable<Piece> GroupsIn(ParameterLayout layout, ModelRange range)
    {
        for (int index = layout.FirstPieceOf(range.FirstBlock); index < layout.FirstPieceOf(range.EndBlock); index++)
        {
            Piece piece = layout.Pieces[index];
            for (int done = 0, size = Quantizer.Group * piece.Tensor.Type.Size(); done < piece.Length; done += size)
            {
                int length = Math.Min(size, piece.Length - done);
                yield return piece with { Start = piece.Start + done, Offset = piece.Offset + done, Length = length };
            }
        }
    }

    /// <summary>Returns the indices of the groups in a range.</summary>
    public Range GroupsOf(ModelRange range) => _before[range.FirstBlock].Groups.._before[range.EndBlock].Groups;

    /// <summary>Returns the length of an encoded range, without its scales.</summary>
    public long BytesOf(ModelRange range) => _before[range.EndBlock].Bytes - _before[range.FirstBlock].Bytes;
}
