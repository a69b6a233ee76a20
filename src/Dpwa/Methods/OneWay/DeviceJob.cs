using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Methods.OneWay;

/// <summary>The transfers of one step on a device: a read of the samples, changes, the samples again, and a read of blocks.</summary>
/// <remarks>
/// A job has two host buffers. The first carries the additions to the device, and then the reads back. The second has the updates of single
/// values.
/// </remarks>
internal sealed class DeviceJob
{
    private readonly IDeviceQueue _device;
    private readonly Piece[] _blocks;
    private readonly StepSamples _samples;
    private readonly int _dense, _sparse;
    private readonly List<DeviceTransfer> _transfers = [], _updates = [];
    private int _denseBytes, _sparseBytes;

    public DeviceJob(IDeviceQueue device, Piece[] blocks, StepSamples samples, int firstBuffer) =>
        (_device, _blocks, _samples, _dense, _sparse, Sink) = (device, blocks, samples, firstBuffer, firstBuffer + 1, TryAdd);

    /// <summary>Adds the changes of a block to the job.</summary>
    public ChangeSink Sink { get; }

    public ReadOnlySpan<DeviceTransfer> Transfers => CollectionsMarshal.AsSpan(_transfers);

    /// <summary>The blocks that the job changes.</summary>
    public List<int> Changed { get; } = [];

    /// <summary>The blocks that the job reads, with their offsets in the buffer.</summary>
    public List<(int Block, int Offset)> Reads { get; } = [];

    public VisitRound Round { get; set; }

    public long Ticket { get; set; }

    /// <summary>Whether the device has not accepted the job.</summary>
    public bool IsLost { get; set; }

    public ReadOnlySpan<byte> SamplesBefore => _device.Buffer(_dense)[.._samples.Bytes];

    public ReadOnlySpan<byte> SamplesAfter => _device.Buffer(_dense).Slice(_samples.Bytes, _samples.Bytes);

    /// <summary>Returns the values that have been read from a block.</summary>
    public Span<byte> Copy(int block, int offset) => _device.Buffer(_dense).Slice(offset, _blocks[block].Length);

    /// <summary>Starts to prepare the job.</summary>
    public void Begin()
    {
        _transfers.Clear();
        _updates.Clear();
        Changed.Clear();
        Reads.Clear();
        (_denseBytes, _sparseBytes) = (0, 0);
        _samples.ListTransfers(_transfers, _dense, offset: 0);
    }

    /// <summary>Ends the changes, after which <see cref="TryRead"/> adds the reads.</summary>
    public void EndChanges()
    {
        _transfers.AddRange(_updates);
        _samples.ListTransfers(_transfers, _dense, _samples.Bytes);
        _denseBytes = 2 * _samples.Bytes;
    }

    /// <summary>Adds the read of a block. Returns false if there is no room for it.</summary>
    public bool TryRead(int block)
    {
        if (!HasRoomFor(_blocks[block]))
            return false;
        Reads.Add((block, Append(TransferAction.Read, _blocks[block], continues: Reads.Count > 0)));
        return true;
    }

    private bool TryAdd(int block, BlockChange change)
    {
        ref readonly Piece piece = ref _blocks[block];
        int updateBytes = IndexUpdate.Size * change.Updates.Length;
        if ((!change.Addition.IsEmpty && !HasRoomFor(piece)) || _sparseBytes + updateBytes > _device.BufferBytes)
            return false;
        Changed.Add(block);
        if (!change.Addition.IsEmpty)
        {
            int offset = Append(piece.Tensor.IsNeverNegative ? TransferAction.AddToVariance : TransferAction.Add, piece, continues: true);
            NarrowTypes.FromFloats(change.Addition, piece.Tensor.Type, Copy(block, offset));
        }

        if (updateBytes == 0)
            return true;
        Span<IndexUpdate> packed = MemoryMarshal.Cast<byte, IndexUpdate>(_device.Buffer(_sparse).Slice(_sparseBytes, updateBytes));
        int first = piece.Start / piece.Tensor.Type.Size();
        for (int i = 0; i < packed.Length; i++)
            packed[i] = change.Updates[i] with { Index = first + change.Updates[i].Index };
        if (_updates is [.., var last] && last.Range.Tensor == piece.Index)
            _updates[^1] = last with { Range = last.Range with { Length = last.Range.Length + updateBytes } };
        else
            _updates.Add(new(TransferAction.Update, new(piece.Index, 0, updateBytes), _sparse, _sparseBytes));
        _sparseBytes += updateBytes;
        return true;
    }

    private bool HasRoomFor(in Piece piece) => (long)_denseBytes + sizeof(double) + piece.Length <= _device.BufferBytes;

    /// <summary>Adds a transfer of a whole block, or extends the last one if the block follows that. Returns the block's offset.</summary>
    private int Append(TransferAction action, in Piece piece, bool continues)
    {
        if (continues && _transfers is [.., var last] && last.Action == action && last.Range.Tensor == piece.Index
            && last.Range.Start + last.Range.Length == piece.Start)
        {
            _transfers[^1] = last with { Range = last.Range with { Length = last.Range.Length + piece.Length } };
        }
        else
        {
            _denseBytes += -_denseBytes & (sizeof(double) - 1);
            _transfers.Add(new(action, new(piece.Index, piece.Start, piece.Length), _dense, _denseBytes));
        }

        return (_denseBytes += piece.Length) - piece.Length;
    }
}
