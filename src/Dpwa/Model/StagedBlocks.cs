using Dpwa.Progress;

namespace Dpwa.Model;

/// <summary>A host buffer of a device, packed with blocks: either values read from the device or corrections to add on it.</summary>
/// <param name="layout">The layout.</param>
/// <param name="device">The device.</param>
/// <param name="index">The index of the buffer.</param>
/// <param name="reserved">The number of bytes before the first block.</param>
/// <param name="version">A private snapshot.</param>
internal sealed class StagedBlocks(ParameterLayout layout, IDeviceQueue device, int index, int reserved, Snapshot version)
{
    private readonly List<int> _blocks = [];

    /// <summary>The offset in the buffer of each block that it has.</summary>
    private readonly int[] _offsets = new int[layout.Grid.Count];

    public int Index => index;

    public List<int> Blocks => _blocks;

    /// <summary>The size of the blocks.</summary>
    public int Bytes { get; private set; }

    /// <summary>The version of these blocks that the live model is synced to once the transfer has completed.</summary>
    public Snapshot Version => version;

    /// <summary>The work that the blocks contain.</summary>
    public Ledger Ledger { get; } = new();

    /// <summary>The bytes before the first block.</summary>
    public Span<byte> Reserved => device.Buffer(index)[..reserved];

    public bool HasRoomFor(int block) => (long)reserved + Bytes + LengthOf(block) <= device.BufferBytes;

    public void Add(int block)
    {
        _blocks.Add(block);
        _offsets[block] = reserved + Bytes;
        Bytes += LengthOf(block);
    }

    public void Clear()
    {
        _blocks.Clear();
        Bytes = 0;
    }

    public Span<byte> SpanOf(scoped in Piece piece) => device.Buffer(index).Slice(OffsetOf(piece), piece.Length);

    /// <summary>Appends the transfers of the blocks. Adjacent pieces of a tensor are one transfer.</summary>
    public void ListTransfers(List<DeviceTransfer> transfers, bool isRead)
    {
        int first = transfers.Count;
        foreach (int block in _blocks)
        {
            foreach (ref readonly Piece piece in layout.PiecesOf(block, block + 1))
            {
                TransferAction addition = piece.Tensor.IsNeverNegative ? TransferAction.AddToVariance : TransferAction.Add;
                var range = new TensorRange(piece.Index, piece.Start, piece.Length);
                var next = new DeviceTransfer(isRead ? TransferAction.Read : addition, range, index, OffsetOf(piece));
                if (transfers.Count > first && transfers[^1] is var last && Continues(last, next))
                    transfers[^1] = last with { Range = last.Range with { Length = last.Range.Length + piece.Length } };
                else
                    transfers.Add(next);
            }
        }
    }

    private static bool Continues(in DeviceTransfer last, in DeviceTransfer next) =>
        next.Range.Tensor == last.Range.Tensor && next.Range.Start == last.Range.Start + last.Range.Length
        && next.Offset == last.Offset + last.Range.Length;

    private int LengthOf(int block) => (int)(layout.Grid.OffsetOf(block + 1) - layout.Grid.OffsetOf(block));

    private int OffsetOf(in Piece piece) => _offsets[piece.Block] + (int)(piece.Offset - layout.Grid.OffsetOf(piece.Block));
}
