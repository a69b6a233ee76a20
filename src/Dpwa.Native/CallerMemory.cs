using Dpwa.Tensors.Selection;
using Dpwa.Tensors.Staging;
using Dpwa.Transport;

namespace Dpwa.Native;

/// <summary>
/// Tensors in the caller's memory. Their addresses hold for one call only, because PyTorch moves a parameter when it is assigned or
/// changes its device. The caller passes all of them with the call, or its staging callback provides those that are needed.
/// </summary>
internal sealed unsafe class CallerMemory(IReadOnlyList<TensorInfo> tensors) : IParameterSet, IDeviceQueue
{
    private readonly SplitLayout _segments = new(tensors);

    /// <summary>The checked memory of the tensors that the current call may use.</summary>
    private readonly TensorMemory?[] _memory = new TensorMemory?[tensors.Count];
    private readonly nint[] _buffers = new nint[IDeviceQueue.Buffers];
    private NativeStaging* _staging;
    private NativeRange[] _ranges = [];
    private bool _arePassed;

    public ParameterLayout Layout => _segments.Layout;

    /// <summary>true if the caller has set a staging callback; otherwise, false.</summary>
    public bool HasStaging => _staging is not null;

    /// <summary>true if the current call can read the model; otherwise, false.</summary>
    public bool IsAvailable => _arePassed || HasStaging;

    public bool CanQueue { get; private set; }

    public int BufferBytes { get; private set; }

    public Action<long>? Arrived { get; set; }

    private bool IsStaged => HasStaging && !_arePassed;

    public Span<byte> Segment(int index)
    {
        (int tensor, long offset, int length) = _segments[index];
        TensorMemory memory = _memory[tensor] ?? throw new InvalidOperationException($"Tensor '{tensors[tensor].Name}' is not loaded.");
        return new(memory.Data + offset, length);
    }

    public Span<byte> Buffer(int index) => new((byte*)_buffers[index], BufferBytes);

    public void Synchronize()
    {
        if (!IsStaged)
            return;
        _staging->WantsBuffers = Arrived is null ? 0 : 1;
        Ask(StagingRequest.Synchronize, count: 0);
        CanQueue = Arrived is not null && _staging->BufferBytes > 0 && _staging->Buffers is not null;
        if (!CanQueue || BufferBytes > 0)
            return;
        new ReadOnlySpan<nint>(_staging->Buffers, _buffers.Length).CopyTo(_buffers);
        BufferBytes = (int)Math.Min(_staging->BufferBytes, int.MaxValue);
    }

    public bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket)
    {
        Reserve(transfers.Length);
        for (int i = 0; i < transfers.Length; i++)
        {
            (TransferAction action, TensorRange range, int buffer, int offset) = transfers[i];
            _ranges[i] = Translated(range) with { Action = (long)action, Buffer = buffer, Offset = offset };
        }

        _staging->Ticket = ticket;
        return Ask(StagingRequest.Queue, transfers.Length);
    }

    public void Load(ReadOnlySpan<TensorRange> ranges)
    {
        // The callback may free the memory of earlier loads.
        if (IsStaged && !ranges.IsEmpty)
            Array.Clear(_memory);
        foreach (NativeRange range in Stage(ranges, StagingRequest.Load))
            Accept((int)range.Tensor, _staging->Tensors[range.Tensor]);
    }

    public void Store(ReadOnlySpan<TensorRange> ranges) => Stage(ranges, StagingRequest.Store);

    public void RepairOptimizer()
    {
        if (IsStaged)
            Ask(StagingRequest.Repair, count: 0);
    }

    /// <summary>Sets the staging callback; null removes it.</summary>
    /// <exception cref="ArgumentException">The structure is incomplete, or does not match the model.</exception>
    /// <exception cref="InvalidOperationException">The current callback has buffers, which other threads may be using.</exception>
    public void SetStaging(NativeStaging* staging)
    {
        ThrowIfQueueing();
        if (staging is not null)
        {
            if (staging->Size < sizeof(NativeStaging) || staging->Copy is null)
                throw new ArgumentException("The staging callback is missing, or the size of its structure is not set.");
            CheckCount(staging->Tensors, staging->Count);
        }

        _staging = staging;
    }

    /// <summary>Sets the memory of all tensors for one call.</summary>
    /// <exception cref="ArgumentException">The tensors do not match the model, so writing to them could overwrite other
    /// memory.</exception>
    public void Use(TensorMemory* memory, int count)
    {
        ThrowIfQueueing();
        CheckCount(memory, count);
        for (int i = 0; i < count; i++)
            Accept(i, memory[i]);
        _arePassed = true;
    }

    /// <summary>Forgets the memory after a call.</summary>
    public void Release()
    {
        Array.Clear(_memory);
        _arePassed = false;
    }

    /// <summary>
    /// Calls the callback to copy ranges. Returns them as ranges of the caller's tensors, or none if there was nothing to
    /// do.
    /// </summary>
    private ReadOnlySpan<NativeRange> Stage(ReadOnlySpan<TensorRange> ranges, StagingRequest request)
    {
        if (!IsStaged || ranges.IsEmpty)
            return [];
        Reserve(ranges.Length);
        for (int i = 0; i < ranges.Length; i++)
            _ranges[i] = Translated(ranges[i]);
        Ask(request, ranges.Length);
        return _ranges.AsSpan(0, ranges.Length);
    }

    /// <summary>Calls the callback with the first ranges. Returns false if it refuses to queue them.</summary>
    private bool Ask(StagingRequest request, int count)
    {
        fixed (NativeRange* first = _ranges)
        {
            _staging->Ranges = first;
            (_staging->RangeCount, _staging->Request, _staging->Answer) = (count, request, CallerAnswer.None);
            _staging->Copy(_staging);
        }

        if (_staging->Answer == CallerAnswer.Done || (_staging->Answer, request) is (CallerAnswer.Refused, StagingRequest.Queue))
            return _staging->Answer == CallerAnswer.Done;
        throw new InvalidOperationException($"The staging callback failed to {request.ToString().ToLowerInvariant()} the tensors.");
    }

    private void Reserve(int ranges)
    {
        if (_ranges.Length < ranges)
            _ranges = new NativeRange[2 * ranges];
    }

    private NativeRange Translated(TensorRange range)
    {
        (int tensor, long offset, _) = _segments[range.Tensor];
        return new(tensor, offset + range.Start, range.Length);
    }

    private void ThrowIfQueueing()
    {
        if (BufferBytes > 0)
            throw new InvalidOperationException("The staging callback has provided buffers, so it must stay the only source of tensors.");
    }

    private void CheckCount(TensorMemory* memory, int count)
    {
        if (memory is null || count != tensors.Count)
            throw new ArgumentException($"Expected {tensors.Count} tensors, but got {(memory is null ? 0 : count)}.");
    }

    private void Accept(int index, TensorMemory memory)
    {
        TensorInfo tensor = tensors[index];
        if (memory.Data is null || memory.Bytes != tensor.ByteLength)
        {
            throw new ArgumentException($"Tensor '{tensor.Name}' had {tensor.ByteLength} bytes when the worker was created, "
                + $"and now has {(memory.Data is null ? 0 : memory.Bytes)}. Create a new worker after changing the model.");
        }

        _memory[index] = memory;
    }
}
