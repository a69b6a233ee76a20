using CsCheck;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Tensors;

/// <summary>Tests the pieces of a layout.</summary>
public class PieceTests
{
    [Fact]
    public void The_pieces_of_any_fragments_cover_each_tensor_once() =>
        Gen.Select(Gen.Int[1, 900].Array[1, 6], Gen.Int[1, 20]).Sample((lengths, units) =>
        {
            var layout = new ParameterLayout(
                lengths.Select((length, i) => new TensorInfo($"p{i}", [length], (ElementType)(1 + i % 4), TensorRole.Parameter)))
            {
                PieceSize = 512,
            };
            long[] covered = new long[lengths.Length];
            for (long start = 0, size = units * ParameterLayout.Alignment; start < layout.PayloadLength; start += size)
            {
                var fragment = new ByteRange(start, Math.Min(start + size, layout.PayloadLength));
                foreach (Piece part in layout.PiecesOf(fragment).ToArray().Select(piece => piece.Within(fragment)))
                {
                    Assert.Equal((covered[part.Index], layout.Offset(part.Index) + part.Start), (part.Start, part.Offset));
                    Assert.InRange(part.Length, 1, layout.PieceSize);
                    covered[part.Index] += part.Length;
                }
            }

            Assert.Equal(layout.Tensors.Select(tensor => tensor.ByteLength), covered);
        });

    /// <summary>4 GiB are the limit of the Python library dpwa. Only the pages that are written take memory.</summary>
    [Fact]
    public void A_piece_beyond_4_GiB_is_found_by_its_64_bit_offset()
    {
        var layout = ParameterLayout.Flat((1L << 30) + 48);
        Snapshot snapshot = new SnapshotStore(layout).TryWrite()!;
        layout.Pieces[^2].In(snapshot).Fill(1);
        layout.Pieces[^1].In(snapshot).Fill(7);

        Assert.Equal((1L << 32) + 192, layout.Pieces[^1].End);
        Assert.Equal((1, 7), (snapshot.Slice((1L << 32) - 1, 1).Span[0], snapshot.Slice(1L << 32, 1).Span[0]));
    }
}
