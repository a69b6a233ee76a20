using CsCheck;
using Dpwa.Model;

namespace Dpwa.Tests.Snapshots;

/// <summary>Tests the blocks of a layout.</summary>
public class BlockGridTests
{
    [Fact]
    public void Blocks_cover_a_payload_and_each_piece_lies_in_one() =>
        Gen.Int[1, 9000].Array[1, 6].Sample(parameters =>
        {
            var layout = new ParameterLayout(
            [
                .. parameters.Select((length, i) => new TensorInfo($"p{i}", [length], (ElementType)(1 + i % 4), TensorRole.Parameter)),
            ]);
            BlockGrid grid = layout.Grid;
            Assert.Equal((0, layout.PayloadLength), (grid.OffsetOf(0), grid.OffsetOf(grid.Count)));
            Assert.Equal(layout.Tensors.Sum(tensor => tensor.ByteLength), layout.Pieces.Sum(piece => piece.Length));
            for (int block = 0; block < grid.Count; block++)
            {
                Assert.InRange(layout.Range(block, block + 1).Length, 1, grid.Size);
                foreach (Piece piece in layout.PiecesOf(block, block + 1))
                    Assert.Equal((block, block, block), (piece.Block, grid.BlockAt(piece.Offset), grid.BlockAt(piece.End - 1)));
            }
        });

    /// <summary>4 GiB are the limit of the Python library dpwa. Only the blocks that are written take memory.</summary>
    [Fact]
    public void A_block_beyond_4_GiB_is_found_by_its_64_bit_offset()
    {
        var layout = ParameterLayout.Flat((1L << 30) + 48);
        ModelRange last = layout.Range(layout.Grid.Count - 2, layout.Grid.Count);
        Snapshot snapshot = new SnapshotStore(layout).TryWrite(last)!;
        snapshot.Slice(last.Start, last.Length).Span.Clear();
        layout.Pieces[^1].In(snapshot).Fill(7);

        Assert.Equal((1L << 32) + 192, last.End);
        Assert.Equal([0, 7], snapshot.Slice((1L << 32) - 1, 2).ToArray());
    }
}
