namespace Dpwa;

/// <summary>
/// Exposes the tensors of a model as host memory that Dpwa reads and averages in place. Implement this interface to use
/// Dpwa with another framework.
/// </summary>
/// <remarks><see cref="DpwaConnection"/> uses the parameter set only during its own method calls, never in the background.</remarks>
public interface IParameterSet
{
    /// <summary>The names, shapes and types of the tensors, in index order. The layout must not change.</summary>
    ParameterLayout Layout { get; }

    /// <summary>
    /// Returns the memory of a tensor. If the tensor is in host memory, return that memory rather than a copy, so that
    /// averaging updates the model in place.
    /// </summary>
    /// <remarks>While your thread is in a call of Dpwa, several other threads may call this method at the same time.</remarks>
    /// <param name="index">The index of the tensor in <see cref="Layout"/>.</param>
    /// <returns>Exactly <see cref="TensorInfo.ByteLength"/> bytes: contiguous, row-major and little-endian.</returns>
    Span<byte> Segment(int index);

    /// <summary>Waits until the device has finished the training step. The default implementation does nothing.</summary>
    /// <remarks>Implement it if the tensors are on a GPU.</remarks>
    void Synchronize()
    {
    }

    /// <summary>Copies ranges of the tensors to host memory. The default implementation does nothing.</summary>
    /// <remarks>It is called before <see cref="Segment"/>. Only these ranges are accessed until the next load.</remarks>
    /// <param name="ranges">The ranges, in ascending order and without overlaps.</param>
    void Load(ReadOnlySpan<TensorRange> ranges)
    {
    }

    /// <summary>Copies the modified ranges back to the device. The default implementation does nothing.</summary>
    /// <param name="ranges">The ranges, in ascending order and without overlaps. The last load included all of them.</param>
    void Store(ReadOnlySpan<TensorRange> ranges)
    {
    }

    /// <summary>Resets the optimizer if its state is not finite. The default implementation does nothing.</summary>
    /// <remarks>
    /// It is called after Dpwa has restored parameters that contained a NaN or an infinity. Without a reset, a NaN in the
    /// optimizer's momentum would return to the parameters in every step.
    /// </remarks>
    void RepairOptimizer()
    {
    }
}

/// <summary>A contiguous range of a tensor's elements, in row-major order.</summary>
/// <param name="Tensor">The index of the tensor in the layout.</param>
/// <param name="Start">The offset of the first element in bytes.</param>
/// <param name="Length">The length in bytes.</param>
public readonly record struct TensorRange(int Tensor, int Start, int Length);

/// <summary>Copies all tensors of a parameter set between the device and host memory.</summary>
internal static class ParameterSetExtensions
{
    public static void Load(this IParameterSet set) => set.Load(set.Layout.AllTensors);

    public static void Store(this IParameterSet set) => set.Store(set.Layout.AllTensors);
}
