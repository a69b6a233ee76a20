namespace Dpwa;

/// <summary>
/// The live parameters of a model, as host memory that can be read and written in place. <see cref="DpwaConnection"/>
/// uses it only on the caller's thread, inside its own methods.
/// </summary>
public interface IParameterSet
{
    /// <summary>The tensors, in the order of their indices. It must not change.</summary>
    ParameterLayout Layout { get; }

    /// <summary>
    /// Returns the bytes of a tensor: exactly <see cref="TensorInfo.ByteLength"/>, contiguous, row-major,
    /// little-endian. For tensors in host memory, return that memory itself, so that averaging changes the model in
    /// place. For optimizer state that does not exist at the moment, return an empty span.
    /// </summary>
    Span<byte> Segment(int index);

    /// <summary>
    /// Called before a step's copies are timed. If the tensors are on a device, wait here until it has finished the step. Otherwise, that
    /// wait counts as copying, and the model is averaged more rarely than it could be.
    /// </summary>
    void Synchronize()
    {
    }

    /// <summary>Called before segments are read. If the tensors are on a device, copy them to the host here.</summary>
    void Load()
    {
    }

    /// <summary>Called after segments were written. If the tensors are on a device, copy them back here.</summary>
    void Store()
    {
    }

    /// <summary>
    /// Does the same as <see cref="Load()"/> for parts of the tensors. Until the next call, only these parts are read or written. A step
    /// of a large model needs few of them, so implement this if copying takes time.
    /// </summary>
    /// <param name="ranges">The parts, in ascending order and without overlaps.</param>
    void Load(ReadOnlySpan<TensorRange> ranges) => Load();

    /// <summary>Does the same as <see cref="Store()"/> for the parts that were written. The last load has covered all of them.</summary>
    /// <param name="ranges">The parts, in ascending order and without overlaps.</param>
    void Store(ReadOnlySpan<TensorRange> ranges) => Store();
}

/// <summary>Consecutive elements of a tensor, in row-major order.</summary>
/// <param name="Tensor">The index of the tensor in the layout.</param>
/// <param name="Start">The offset of the first element in bytes.</param>
/// <param name="Length">The length in bytes.</param>
public readonly record struct TensorRange(int Tensor, int Start, int Length);
