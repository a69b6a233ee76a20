using System.Runtime.InteropServices;
using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>A one-way method's job on a device: it reads the samples, applies changes, reads the samples again, and reads blocks.</summary>
/// <remarks>
/// A job is filled when the training thread queues it, so it has all changes that have arrived until the end of the step. Two jobs take
/// turns, and each has every other host buffer. Its first carries the additions to the device, and then the reads back. The others have
/// the updates of single values. A worker that is slower than its peers gets more updates in each step, and asks for more buffers.
/// </remarks>
internal sealed class VisitJob : IDeviceJob
{
    /// <summary>The share of a step that visits may take in the background.</summary>
    private const double MaxShare = 0.5;

    /// <summary>The number of jobs that take turns, and so the distance between two buffers of one job.</summary>
    private const int JobCount = 2;

    private readonly WorkerContext _context;
    private readonly WorkerPolicies _policies;
    private readonly IDeviceQueue _device;
    private readonly MethodRunner _runner;
    private readonly PendingChanges _pending;
    private readonly WeightSampler _samples;
    private readonly Piece[] _blocks;
    private readonly SharedState _shared;

    /// <summary>The number of this job's first host buffer, which carries whole blocks.</summary>
    private readonly int _blockBuffer;

    // The reads of the samples, before and after the changes are applied.
    private readonly DeviceTransfer[] _samplesBefore;
    private readonly DeviceTransfer[] _samplesAfter;

    private readonly List<DeviceTransfer> _transfers = [];
    private readonly List<DeviceTransfer> _updates = [];

    /// <summary>The blocks that the job changes.</summary>
    private readonly List<int> _changed = [];

    /// <summary>The blocks that the job reads.</summary>
    private readonly List<int> _round = [];

    /// <summary>The offset in the buffer of each block that is read.</summary>
    private readonly List<int> _offsets = [];

    private int _blockBufferUsed;

    /// <summary>Whether neither the device nor a visit uses the job's buffers.</summary>
    private bool _isFree;

    /// <summary>The number of the last <see cref="CopyAdditionsAhead"/>; 0 once the job has begun.</summary>
    private long _copyAhead;

    /// <summary>The place for the next updates.</summary>
    private (int Buffer, int Offset) _nextUpdate;

    private VisitJob(
        WorkerContext context, WorkerPolicies policies, WeightSampler samples, IDeviceQueue device, MethodRunner runner,
        SharedState shared, int index)
    {
        _context = context;
        _policies = policies;
        _device = device;
        _runner = runner;
        _pending = runner.Pending;
        _shared = shared;
        _blockBuffer = index;
        _samples = samples;
        _blocks = runner.Blocks;
        _samplesBefore = _samples.Transfers(_blockBuffer, offset: 0);
        _samplesAfter = _samples.Transfers(_blockBuffer, _samples.Bytes);
    }

    /// <summary>The start of the additions, and later of the blocks that are read. The samples come before it.</summary>
    private int BlocksOffset => 2 * _samples.Bytes;

    public static IDeviceJob[] CreatePair(
        WorkerContext context, WorkerPolicies policies, WeightSampler samples, IDeviceQueue device, MethodRunner runner)
    {
        var shared = new SharedState();
        for (int index = 0; index < JobCount; index++)
            shared.Jobs[index] = new VisitJob(context, policies, samples, device, runner, shared, index);
        return [.. shared.Jobs];
    }

    public void Prepare()
    {
        using LockStripes.Scope all = _runner.LockStripes.EnterAll();
        _isFree = true;
        VisitJob next = _shared.Jobs[_shared.Turn];
        if (next._isFree)
            next.CopyAdditionsAhead();
    }

    public ReadOnlySpan<DeviceTransfer> Begin()
    {
        RequestBuffers();

        // The other job's visits pause meanwhile, so the training thread does not compete with them for each stripe.
        using LockStripes.Scope all = _runner.LockStripes.EnterAll();
        _isFree = false;
        _shared.Turn = (_blockBuffer + 1) % JobCount;
        ClearTransfers();
        HandOverChanges();
        _copyAhead = 0;
        _transfers.AddRange(_updates);
        _transfers.AddRange(_samplesAfter);
        _blockBufferUsed = BlocksOffset;
        _runner.PlanRound(_round, MaxShare * _policies.StepTime, TryRead);
        return CollectionsMarshal.AsSpan(_transfers);
    }

    public void Complete()
    {
        TimeSpan began = _context.Now;
        double step = _samples.RecordStep(_device.Buffer(_blockBuffer));
        if (!double.IsFinite(step))
            _runner.HasFoundNotFinite = true;
        _samples.RecordCorrection(_device.Buffer(_blockBuffer)[_samples.Bytes..]);
        _runner.BeginRound(_round);
        _runner.LockStripes.ForEach(_round, at => _runner.VisitCopy(_round[at], BytesInBuffer(_round[at], _offsets[at])));
        _runner.EndRound(_round, _context.Now - began);
    }

    public void Drop(bool isLost)
    {
        if (!isLost)
            return;
        using LockStripes.Scope all = _runner.LockStripes.EnterAll();
        _round.ForEach(_pending.EndRead);
        _changed.ForEach(_pending.Reset);
    }

    private Span<byte> BytesInBuffer(int block, int offset) => _device.Buffer(_blockBuffer).Slice(offset, _blocks[block].Length);

    private void ClearTransfers()
    {
        _transfers.Clear();
        _updates.Clear();
        _changed.Clear();
        _offsets.Clear();
        _transfers.AddRange(_samplesBefore);
        _blockBufferUsed = BlocksOffset;
    }

    /// <summary>Copies the pulls of the last visits to where <see cref="Begin"/> will put them, which spares the step that time.</summary>
    /// <remarks>They stay pending, so nothing is lost if they change, or if the job is dropped.</remarks>
    private void CopyAdditionsAhead()
    {
        _copyAhead = ++_shared.CopiesAhead;
        ClearTransfers();
        for (int count = 0; count < _blocks.Length; count++)
        {
            int block = (_shared.Next + count) % _blocks.Length;
            if (_pending[block] is { HasAddition: true, IsCrowded: false } change && HasRoomFor(_blocks[block]))
                AppendAddition(block, change);
        }
    }

    /// <summary>Takes all changes that fit. The next job starts with the first block that is left, so that none starves.</summary>
    private void HandOverChanges()
    {
        _nextUpdate = (_blockBuffer + JobCount, 0);
        int? left = null;
        for (int count = 0; count < _blocks.Length; count++)
        {
            int block = (_shared.Next + count) % _blocks.Length;
            if (_pending[block] is not { } change)
                continue;
            if (TryAdd(block, change))
            {
                _pending.HandOver(block);
                continue;
            }

            left ??= block;
            change.PackedUpdates = default;
        }

        _runner.Packer.Restart(_device.BufferBytes);
        _shared.Next = left ?? _shared.Next;
    }

    /// <summary>Asks for the buffers that the updates of a step need. A pause, such as an evaluation, is no reason for more.</summary>
    private void RequestBuffers()
    {
        (long before, TimeSpan since) = _shared.Counted;
        long updates = _pending.Updates;
        TimeSpan now = _context.Now;
        _shared.Counted = (updates, now);
        double share = double.MinNumber(1, _policies.StepTime / (now - since));
        _shared.BytesPerStep = (_shared.BytesPerStep + share * (updates - before) * IndexUpdate.Size) / 2;

        // Each job also needs its one buffer for whole blocks.
        int updateBuffers = (int)Math.Ceiling(_shared.BytesPerStep / _device.BufferBytes);
        _device.WantBuffers(JobCount * (1 + updateBuffers));
    }

    /// <summary>Adds the read of a block. Returns false if there is no room for it, or the other job reads it.</summary>
    private bool TryRead(int block)
    {
        if (_pending.IsRead(block) || !HasRoomFor(_blocks[block]))
            return false;
        _offsets.Add(Append(TransferAction.Read, _blocks[block], continues: _offsets.Count > 0));
        _pending.BeginRead(block);
        return true;
    }

    private bool TryAdd(int block, BlockChange change)
    {
        ref readonly Piece piece = ref _blocks[block];
        int bytes = IndexUpdate.Size * change.MaxUpdates;
        if (!HasRoomForUpdates(bytes) && _nextUpdate.Buffer + JobCount < _device.Buffers)
            _nextUpdate = (_nextUpdate.Buffer + JobCount, 0);
        if (change.IsCrowded || !HasRoomForUpdates(bytes))
            return false;
        if (change.HasAddition && !HasRoomFor(piece))
            return false;

        _changed.Add(block);
        if (change.HasAddition)
            AppendAddition(block, change);
        if (bytes > 0)
            AppendUpdates(piece, change);
        return true;
    }

    private void AppendAddition(int block, BlockChange change)
    {
        int offset = Append(_blocks[block].Tensor.Addition, _blocks[block], continues: true);
        if (_copyAhead == 0 || change.CopyOfAddition != (_copyAhead, offset))
            change.CopyAdditionTo(BytesInBuffer(block, offset));
        change.CopyOfAddition = (_copyAhead, offset);
    }

    private void AppendUpdates(in Piece piece, BlockChange change)
    {
        Span<byte> room = _device.Buffer(_nextUpdate.Buffer)[_nextUpdate.Offset..];
        int bytes = IndexUpdate.Size * change.CopyUpdatesTo(MemoryMarshal.Cast<byte, IndexUpdate>(room));
        if (_updates is [.., var last] && last.Range.Tensor == piece.Index && last.Buffer == _nextUpdate.Buffer)
            _updates[^1] = last with { Range = last.Range with { Length = last.Range.Length + bytes } };
        else
            _updates.Add(new(TransferAction.Update, new(piece.Index, 0, bytes), _nextUpdate.Buffer, _nextUpdate.Offset));
        _nextUpdate.Offset += bytes;
    }

    private bool HasRoomFor(in Piece piece) => (long)_blockBufferUsed + sizeof(double) + piece.Length <= _device.BufferBytes;

    private bool HasRoomForUpdates(int bytes) => bytes <= _device.BufferBytes - _nextUpdate.Offset;

    private bool FollowsLastTransfer(TransferAction action, in Piece piece)
    {
        if (_transfers is not [.., var last])
            return false;
        return last.Action == action && last.Range.Tensor == piece.Index && last.Range.Start + last.Range.Length == piece.Start;
    }

    /// <summary>Adds a transfer of a whole block, or extends the last one if the block follows that. Returns the block's offset.</summary>
    private int Append(TransferAction action, in Piece piece, bool continues)
    {
        if (continues && FollowsLastTransfer(action, piece))
        {
            DeviceTransfer last = _transfers[^1];
            _transfers[^1] = last with { Range = last.Range with { Length = last.Range.Length + piece.Length } };
        }
        else
        {
            // A new transfer starts at a multiple of the largest element size.
            _blockBufferUsed += -_blockBufferUsed & (sizeof(double) - 1);
            _transfers.Add(new(action, new(piece.Index, piece.Start, piece.Length), _blockBuffer, _blockBufferUsed));
        }

        int offset = _blockBufferUsed;
        _blockBufferUsed += piece.Length;
        return offset;
    }

    /// <summary>The state that the two jobs share.</summary>
    private sealed class SharedState
    {
        public VisitJob[] Jobs { get; } = new VisitJob[JobCount];

        /// <summary>The job that is expected to begin next.</summary>
        public int Turn { get; set; }

        /// <summary>The number of calls of <see cref="CopyAdditionsAhead"/>.</summary>
        public long CopiesAhead { get; set; }

        /// <summary>The first block whose changes the last job has left.</summary>
        public int Next { get; set; }

        /// <summary>The number of updates up to the last job, and when that was queued.</summary>
        public (long Updates, TimeSpan At) Counted { get; set; }

        /// <summary>The recent size of the updates in a step.</summary>
        public double BytesPerStep { get; set; }
    }
}
