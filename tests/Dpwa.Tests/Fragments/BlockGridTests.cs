using CsCheck;
using Dpwa.Model;

namespace Dpwa.Tests.Fragments;

/// <summary>Tests the blocks of a layout, and the windows in which a trainer copies them.</summary>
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

    [Fact]
    public void Consecutive_ticks_cover_each_block_once_and_smaller_windows_lie_in_larger_ones() =>
        Gen.Select(Gen.UShort, Gen.UShort[1, 6]).Sample((first, level) =>
        {
            var layout = ParameterLayout.Flat(1_234_567);
            ModelRange[] windows = [.. Enumerable.Range(first, 1 << level).Select(tick => new CopyWindow((ushort)tick, level).In(layout))];
            Assert.Equal(
                Enumerable.Range(0, layout.Grid.Count), windows.SelectMany(w => Enumerable.Range(w.FirstBlock, w.Blocks)).Order());
            ModelRange larger = new CopyWindow(first, (ushort)(level - 1)).In(layout);
            Assert.True(larger.Contains(windows[0].FirstBlock) && larger.Contains(windows[0].EndBlock - 1));
        });
}
