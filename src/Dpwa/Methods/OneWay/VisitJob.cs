using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>A one-way method's job on a device: it reads the samples, applies changes, reads the samples again, and reads blocks.</summary>
/// <remarks>
/// Two jobs take turns. While a block is being read, its changes stay pending, so that the visit knows exactly which changes its copy
/// lacks. A job has two host buffers. The first carries the additions to the device, and then the reads back. The second has the updates of
/// single values.
/// </remarks>
internal sealed class VisitJob : IDeviceJob
{
    /// <summary>The share of a step that visits may take on the background thread.</summary>
    private const double MaxShare = 0.5;

    private readonly MethodParts _parts;
    private readonly IDeviceQueue _device;
    private readonly MethodRunner _runner;
    private readonly WeightSampler _samples;
    private readonly Piece[] _blocks;
    private readonly int _dense, _sparse;
    private readonly DeviceTransfer[] _before, _after;
    private readonly List<DeviceTransfer> _transfers = [], _updates = [];
    private readonly List<int> _changed = [];

    /// <summary>The blocks that the job reads, with their offsets in the buffer, and for each block whether either job reads it.</summary>
    private readonly List<(int Block, int Offset)> _reads = [];
    private readonly bool[] _isRead;

    private VisitRound _round;
    private int _denseBytes, _sparseBytes;

    /// <summary>The block at which this job last ran out of room for changes. It starts there, so that no block starves.</summary>
    private int _next;

    /// <summary>Creates the first job, or the second one.</summary>
    public VisitJob(MethodParts parts, IDeviceQueue device, MethodRunner runner, VisitJob? first = null)
    {
        _parts = parts;
        _device = device;
        _runner = runner;
        _samples = parts.Live.Samples;
        _blocks = runner.Blocks;
        (_dense, _sparse, _isRead) = first is null ? (0, 1, new bool[_blocks.Length]) : (2, 3, first._isRead);
        _before = _samples.Transfers(_dense, offset: 0);
        _after = _samples.Transfers(_dense, _samples.Bytes);
    }

    public void Prepare()
    {
        _transfers.Clear();
        _updates.Clear();
        _changed.Clear();
        _reads.Clear();
        _transfers.AddRange(_before);
        _denseBytes = 0;
        _sparseBytes = 0;
        ChangeSink sink = TryAdd;
        for (int count = 0; count < _blocks.Length; count++, _next = (_next + 1) % _blocks.Length)
        {
            if (!_isRead[_next] && _runner.Affects(_next) && !_runner.TryHandOver(_next, sink))
                break;
        }

        _transfers.AddRange(_updates);
        _transfers.AddRange(_after);
        _denseBytes = 2 * _samples.Bytes;
        _round = _runner.NextRound(MaxShare * _parts.Policies.StepTime, TryRead);
    }

    public ReadOnlySpan<DeviceTransfer> Begin() => CollectionsMarshal.AsSpan(_transfers);

    public void Complete()
    {
        TimeSpan began = _parts.Context.Now;
        if (!double.IsFinite(_samples.Trained(_device.Buffer(_dense))))
            _runner.HasFoundNotFinite = true;
        _samples.Corrected(_device.Buffer(_dense)[_samples.Bytes..]);

        // An equal peer must fit the updates from all others into one buffer per job, and a published value takes at least a byte.
        _runner.BeginRound(_round, maxBytes: _device.BufferBytes / IndexUpdate.Size / Math.Max(1, _runner.Workers - 1));
        foreach ((int block, int offset) in _reads)
        {
            _runner.VisitCopy(block, Copy(block, offset));
            _isRead[block] = false;
        }

        _runner.EndRound(_round, _parts.Context.Now - began);
    }

    public void Drop(bool isLost)
    {
        _reads.ForEach(read => _isRead[read.Block] = false);
        if (isLost)
            _changed.ForEach(_runner.Reset);
    }

    private Span<byte> Copy(int block, int offset) => _device.Buffer(_dense).Slice(offset, _blocks[block].Length);

    /// <summary>Adds the read of a block. Returns false if there is no room for it, or the other job reads it.</summary>
    private bool TryRead(int block)
    {
        if (_isRead[block] || !HasRoomFor(_blocks[block]))
            return false;
        _reads.Add((block, Append(TransferAction.Read, _blocks[block], continues: _reads.Count > 0)));
        return _isRead[block] = true;
    }

    private bool TryAdd(int block, BlockChange change)
    {
        ref readonly Piece piece = ref _blocks[block];
        int updateBytes = IndexUpdate.Size * change.Updates.Length;
        if ((!change.Addition.IsEmpty && !HasRoomFor(piece)) || _sparseBytes + updateBytes > _device.BufferBytes)
            return false;
        _changed.Add(block);
        if (!change.Addition.IsEmpty)
        {
            int offset = Append(piece.Tensor.Addition, piece, continues: true);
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
