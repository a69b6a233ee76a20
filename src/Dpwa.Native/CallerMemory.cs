using Dpwa.Tensors.Selection;
using Dpwa.Tensors.Staging;

namespace Dpwa.Native;

/// <summary>
/// Tensors in the caller's memory. Their addresses hold for one call only, because PyTorch moves a parameter when it is assigned or
/// changes its device. The caller's staging callback provides those that are needed.
/// </summary>
internal sealed unsafe class CallerMemory(TensorSelection selection) : IParameterSet, IDeviceQueue
{
    /// <summary>The checked memory of the tensors that the current call may use.</summary>
    private readonly TensorMemory?[] _memory = new TensorMemory?[selection.Tensors.Count];
    private readonly nint[] _buffers = new nint[IDeviceQueue.MaxBuffers];
    private volatile int _bufferCount;
    private int _wantedBuffers = IDeviceQueue.MinBuffers;
    private NativeRange[] _ranges = [];

    public ParameterLayout Layout => selection.Layout;

    /// <summary>The staging callback; null in a simulation, whose tensors stay at one address.</summary>
    public NativeStaging* Staging { get; set; }

    public bool CanQueue { get; private set; }

    public int Buffers => _bufferCount;

    public int BufferBytes { get; private set; }

    public Action<long>? Arrived { get; set; }

    private bool IsStaged => Staging is not null;

    public Span<byte> Segment(int index)
    {
        (int tensor, long offset, int length) = selection.Segment(index);
        TensorMemory memory = _memory[tensor]
            ?? throw new InvalidOperationException($"Tensor '{selection.Tensors[tensor].Name}' is not loaded.");
        return new(memory.Data + offset, length);
    }

    public Span<byte> Buffer(int index) => new((byte*)_buffers[index], BufferBytes);

    public void WantBuffers(int count) => _wantedBuffers = Math.Clamp(count, _wantedBuffers, IDeviceQueue.MaxBuffers);

    public void Synchronize()
    {
        if (!IsStaged)
            return;
        Ask(StagingRequest.Synchronize, count: 0);
        CanQueue = Arrived is not null && Staging->BufferBytes > 0 && Buffers >= IDeviceQueue.MinBuffers;
        if (CanQueue && BufferBytes == 0)
            BufferBytes = (int)Math.Min(Staging->BufferBytes, int.MaxValue);
    }

    public bool TryQueue(ReadOnlySpan<DeviceTransfer> transfers, long ticket)
    {
        Reserve(transfers.Length);
        for (int i = 0; i < transfers.Length; i++)
        {
            (TransferAction action, TensorRange range, int buffer, int offset) = transfers[i];
            _ranges[i] = Translated(range) with { Action = (long)action, Buffer = buffer, Offset = offset };
        }

        Staging->Ticket = ticket;
        return Ask(StagingRequest.Queue, transfers.Length);
    }

    public void Load(ReadOnlySpan<TensorRange> ranges)
    {
        // The callback may free the memory of earlier loads.
        if (IsStaged && !ranges.IsEmpty)
            Array.Clear(_memory);
        foreach (NativeRange range in Stage(ranges, StagingRequest.Load))
            Accept((int)range.Tensor, Staging->Tensors[range.Tensor]);
    }

    public void Store(ReadOnlySpan<TensorRange> ranges) => Stage(ranges, StagingRequest.Store);

    public void RepairOptimizer()
    {
        if (IsStaged)
            Ask(StagingRequest.Repair, count: 0);
    }

    /// <summary>Sets the memory of all tensors, for a simulation.</summary>
    /// <exception cref="ArgumentException">The tensors do not match the model, so writing to them could overwrite other
    /// memory.</exception>
    public void Use(TensorMemory* memory, int count)
    {
        if (memory is null || count != selection.Tensors.Count)
            throw new ArgumentException($"Expected {selection.Tensors.Count} tensors, but got {(memory is null ? 0 : count)}.");
        for (int i = 0; i < count; i++)
            Accept(i, memory[i]);
    }

    /// <summary>Forgets the memory after a call.</summary>
    public void Release() => Array.Clear(_memory);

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
            Staging->Ranges = first;
            Staging->RangeCount = count;
            Staging->Request = request;
            Staging->WantsBuffers = Arrived is null ? 0 : _wantedBuffers;
            Staging->Answer = CallerAnswer.None;
            Staging->Copy(Staging);
        }

        AdoptNewBuffers();
        if (Staging->Answer == CallerAnswer.Done)
            return true;
        if (Staging->Answer == CallerAnswer.Refused && request == StagingRequest.Queue)
            return false;
        throw new InvalidOperationException($"The staging callback failed to {request.ToString().ToLowerInvariant()} the tensors.");
    }

    /// <summary>Records the buffers that the callback has added to its list. A null pointer ends the list.</summary>
    private void AdoptNewBuffers()
    {
        while (Staging->Buffers is not null && Buffers < _buffers.Length)
        {
            nint buffer = (nint)Staging->Buffers[Buffers];
            if (buffer == 0)
                return;
            _buffers[Buffers] = buffer;
            _bufferCount++;
        }
    }

    private void Reserve(int ranges)
    {
        if (_ranges.Length < ranges)
            _ranges = new NativeRange[2 * ranges];
    }

    private NativeRange Translated(TensorRange range)
    {
        (int tensor, long offset, _) = selection.Segment(range.Tensor);
        return new(tensor, offset + range.Start, range.Length);
    }

    private void Accept(int index, TensorMemory memory)
    {
        TensorInfo tensor = selection.Tensors[index];
        if (memory.Data is null || memory.Bytes != tensor.ByteLength)
        {
            throw new ArgumentException($"Tensor '{tensor.Name}' had {tensor.ByteLength} bytes when the worker was created, "
                + $"and now has {(memory.Data is null ? 0 : memory.Bytes)}. Create a new worker after changing the model.");
        }

        _memory[index] = memory;
    }
}
