using Dpwa.Model;

namespace Dpwa.Native;

/// <summary>
/// Tensors in the caller's memory. Their addresses hold for one call only, because PyTorch moves a parameter when it is assigned or
/// changes its device. The caller passes all of them with the call, or its staging callback provides those that are needed.
/// </summary>
internal sealed unsafe class CallerMemory(IReadOnlyList<TensorInfo> tensors) : IParameterSet
{
    private readonly SplitLayout _segments = new(tensors);

    /// <summary>The checked memory of the tensors that the present call may use.</summary>
    private readonly TensorMemory?[] _memory = new TensorMemory?[tensors.Count];
    private NativeStaging* _staging;
    private NativeRange[] _ranges = [];
    private TensorRange[]? _whole;
    private bool _arePassed;

    public ParameterLayout Layout => _segments.Layout;

    /// <summary>true if the caller has set a staging callback; otherwise, false.</summary>
    public bool HasStaging => _staging is not null;

    /// <summary>true if the present call can read the model; otherwise, false.</summary>
    public bool IsAvailable => _arePassed || HasStaging;

    private TensorRange[] Whole => _whole ??= [.. Layout.Tensors.Select((tensor, i) => new TensorRange(i, 0, (int)tensor.ByteLength))];

    public Span<byte> Segment(int index)
    {
        (int tensor, long offset, int length) = _segments[index];
        TensorMemory memory = _memory[tensor] ?? throw new InvalidOperationException($"Tensor '{tensors[tensor].Name}' is not loaded.");
        return memory.Data is null ? [] : new(memory.Data + offset, length);
    }

    public void Load() => Load(Whole);

    public void Store() => Store(Whole);

    public void Load(ReadOnlySpan<TensorRange> ranges)
    {
        foreach (NativeRange range in Stage(ranges, isStore: false))
            Accept((int)range.Tensor, _staging->Tensors[range.Tensor]);
    }

    public void Store(ReadOnlySpan<TensorRange> ranges) => Stage(ranges, isStore: true);

    /// <summary>Sets the staging callback; null removes it.</summary>
    /// <exception cref="ArgumentException">The structure is incomplete, or does not match the model.</exception>
    public void SetStaging(NativeStaging* staging)
    {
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

    /// <summary>Lets the callback copy ranges. Returns them in terms of the caller's tensors; none if there was nothing to do.</summary>
    private ReadOnlySpan<NativeRange> Stage(ReadOnlySpan<TensorRange> ranges, bool isStore)
    {
        if (_arePassed || !HasStaging || ranges.IsEmpty)
            return [];
        if (_ranges.Length < ranges.Length)
            _ranges = new NativeRange[2 * ranges.Length];
        for (int i = 0; i < ranges.Length; i++)
        {
            (int tensor, long offset, _) = _segments[ranges[i].Tensor];
            _ranges[i] = new(tensor, offset + ranges[i].Start, ranges[i].Length);
        }

        fixed (NativeRange* first = _ranges)
        {
            _staging->Ranges = first;
            (_staging->RangeCount, _staging->IsStore, _staging->IsDone) = (ranges.Length, isStore ? 1 : 0, 0);
            _staging->Copy(_staging);
        }

        return _staging->IsDone != 0
            ? _ranges.AsSpan(0, ranges.Length)
            : throw new InvalidOperationException($"The staging callback has failed to {(isStore ? "store" : "load")} the tensors.");
    }

    private void CheckCount(TensorMemory* memory, int count)
    {
        if (memory is null || count != tensors.Count)
            throw new ArgumentException($"The worker exchanges {tensors.Count} tensors, but got {(memory is null ? 0 : count)}.");
    }

    private void Accept(int index, TensorMemory memory)
    {
        TensorInfo tensor = tensors[index];
        if (memory.Data is null ? !tensor.IsOptimizerState : memory.Bytes != tensor.ByteLength)
        {
            throw new ArgumentException($"Tensor '{tensor.Name}' had {tensor.ByteLength} bytes when the worker was created, "
                + $"and now has {(memory.Data is null ? 0 : memory.Bytes)}. Create a new worker after changing the model.");
        }

        _memory[index] = memory;
    }
}
