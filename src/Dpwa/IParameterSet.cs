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

    /// <summary>Called before segments are read. If the tensors are on a device, copy them to the host here.</summary>
    void Load()
    {
    }

    /// <summary>Called after segments were written. If the tensors are on a device, copy them back here.</summary>
    void Store()
    {
    }
}
