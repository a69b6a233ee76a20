using Dpwa.Model;

namespace Dpwa.Native;

/// <summary>
/// Tensors in the caller's memory. The caller passes their addresses with each call, because PyTorch moves a parameter
/// when it is assigned or changes its device.
/// </summary>
internal sealed unsafe class CallerMemory(IReadOnlyList<TensorInfo> tensors) : IParameterSet
{
    private readonly SplitLayout _segments = new(tensors);
    private TensorMemory* _memory;

    public ParameterLayout Layout => _segments.Layout;

    public Span<byte> Segment(int index)
    {
        (int tensor, long offset, int length) = _segments[index];
        return _memory is null ? throw new InvalidOperationException("The tensors are missing.")
            : _memory[tensor].Data is null ? []
            : new(_memory[tensor].Data + offset, length);
    }

    /// <summary>Sets the memory for one call.</summary>
    /// <exception cref="ArgumentException">The tensors do not match the model, so writing to them could overwrite other
    /// memory.</exception>
    public void Use(TensorMemory* memory, int count)
    {
        _memory = null;
        if (memory is null || count != tensors.Count)
            throw new ArgumentException($"The worker exchanges {tensors.Count} tensors, but got {(memory is null ? 0 : count)}.");
        for (int i = 0; i < count; i++)
        {
            if (memory[i].Data is null ? !tensors[i].IsOptimizerState : memory[i].Bytes != tensors[i].ByteLength)
            {
                throw new ArgumentException($"Tensor '{tensors[i].Name}' had {tensors[i].ByteLength} bytes when the worker was created, "
                    + $"and now has {(memory[i].Data is null ? 0 : memory[i].Bytes)}. Create a new worker after changing the model.");
            }
        }

        _memory = memory;
    }

    /// <summary>Forgets the memory after a call.</summary>
    public void Release() => _memory = null;
}
