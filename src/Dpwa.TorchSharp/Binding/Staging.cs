using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Copies ranges of the staged tensors of a model to host memory and back, and waits for each copy.</summary>
/// <remarks>
/// The engine can average only row-major elements in host memory. Any other tensor is <i>staged</i>: it has a place in one block of host
/// memory, which is filled before the engine reads it and written back afterwards. Only pages that are touched take physical memory, so
/// the block is replaced before partial loads add up to a copy of the model. Only the training thread uses this class.
/// </remarks>
/// <param name="stagesAll">Also copies tensors that could be averaged in place, as if they were on a device. For tests.</param>
internal sealed class Staging(bool stagesAll)
{
    /// <summary>Up to this much memory is kept between loads, because fresh pages cost a page fault each.</summary>
    public const long KeptBytes = 64 << 20;

    private readonly HashSet<int> _gpus = [];
    private Tensor? _block;
    private long _blockBytes;

    /// <summary>The number of bytes that have been copied, in both directions.</summary>
    public long CopiedBytes { get; private set; }

    /// <summary>An upper bound of the bytes that loads have filled in the current block.</summary>
    public long MemoryBytes { get; private set; }

    /// <summary>The address of the block; 0 until a range is loaded.</summary>
    public nint Address { get; private set; }

    /// <summary>Returns a tensor's offset in the block, or null if it need not be staged.</summary>
    public long? Add(ExchangedTensor tensor)
    {
        if (!stagesAll && tensor.CanBeAveragedInPlace)
            return null;
        if (tensor.Tensor.device_type == DeviceType.CUDA)
            _gpus.Add(tensor.Tensor.device_index);
        long offset = _blockBytes;
        _blockBytes += ParameterLayout.Aligned(tensor.Info.ByteLength);
        return offset;
    }

    /// <summary>Forgets all tensors.</summary>
    public void Clear()
    {
        Free();
        _blockBytes = 0;
    }

    /// <summary>Provides the block for a load of a number of staged bytes. Earlier loads are no longer valid.</summary>
    public void BeginLoad(long bytes)
    {
        if (bytes == 0)
            return;
        long filled = Math.Min(MemoryBytes + bytes, _blockBytes);

        // A load of most of the model would touch the pages again anyway.
        if (filled > Math.Max(KeptBytes, 2 * bytes))
            Free();
        if (_block is null)
        {
            _block = HostMemory.Allocate(_blockBytes, ScalarType.Byte);
            Address = HostMemory.AddressOf(_block);
        }

        MemoryBytes = Math.Min(MemoryBytes + bytes, _blockBytes);
    }

    public void Free()
    {
        _block?.Dispose();
        _block = null;
        Address = 0;
        MemoryBytes = 0;
    }

    /// <summary>Copies between a vector in the block and the elements of a tensor from <paramref name="start"/> on.</summary>
    public void Copy(Tensor tensor, long start, Tensor vector, bool toHost)
    {
        using DisposeScope scope = NewDisposeScope();
        CopiedBytes += vector.NumberOfElements * vector.ElementSize;
        foreach ((Tensor live, Tensor host) in RowMajor.Pairs(tensor, start, vector))
        {
            if (toHost)
                host.copy_(live);
            else if (host.dtype == live.dtype || host.ElementSize > live.ElementSize)
                live.copy_(host);
            else
                live.copy_(WithLostDigits(host, live));
        }
    }

    /// <summary>Waits for all GPUs that have held tensors of the model.</summary>
    public void Synchronize()
    {
        foreach (int gpu in _gpus)
            cuda.synchronize(new Device(DeviceType.CUDA, gpu));
    }

    /// <summary>
    /// Restores the low-order bits that rounding to the exchanged type removed. Otherwise, a model that was converted to a
    /// wider type would lose small updates.
    /// </summary>
    private static Tensor WithLostDigits(Tensor host, Tensor live)
    {
        Tensor next = host.to(live.dtype, live.device);
        Tensor old = live.to(host.dtype).to(live.dtype);
        Tensor lost = live - old;
        int fractionBits = host.dtype switch
        {
            ScalarType.BFloat16 => 7,
            ScalarType.Float16 => 10,
            _ => 23,
        };
        double precision = Math.ScaleB(1, -fractionBits);

        // Drop the low-order bits if the old value was much larger than the new one, or a NaN.
        Tensor isUnchanged = next.eq(old);
        Tensor keepsLostBits = lost.abs().le(next.abs() * precision);
        Tensor restored = where(keepsLostBits, next + lost, next);
        return where(isUnchanged, live, restored);
    }
}
