using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Allocates host memory for the staged tensors of a model, and copies between the two. Copies of a GPU run in parallel.</summary>
/// <remarks>
/// The engine can average only row-major elements in host memory. Any other tensor is <i>staged</i>: it gets a host copy,
/// which is filled before the engine reads it and written back afterwards. <see cref="BoundTensor"/> starts the copies, and
/// <see cref="ModuleParameterSet"/> then waits for all of them at once. Only the training thread uses this class.
/// </remarks>
/// <param name="stagesAll">Also copies tensors that could be averaged in place, as if they were on a device. For tests.</param>
internal sealed class Staging(bool stagesAll)
{
    private readonly HashSet<int> _busyGpus = [];
    private readonly HashSet<int> _usedGpus = [];

    /// <summary>The number of bytes that have been copied, in both directions.</summary>
    public long CopiedBytes { get; private set; }

    /// <summary>The host memory that is allocated now, in bytes.</summary>
    public long MemoryBytes { get; private set; }

    public bool IsNeededFor(ExchangedTensor tensor) => stagesAll || !tensor.CanBeAveragedInPlace;

    /// <summary>Allocates row-major host memory for a tensor. Pass it to <see cref="Free"/> in the end.</summary>
    public Tensor Allocate(Tensor live, ScalarType type)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor host = empty(live.shape, type, CPU);

        // Only with page-locked memory do copies run at full speed and in parallel.
        if (live.device_type == DeviceType.CUDA)
            host = host.pin_memory();
        MemoryBytes += BytesOf(host);
        return host.DetachFromDisposeScope();
    }

    public void Free(Tensor host)
    {
        MemoryBytes -= BytesOf(host);
        host.Dispose();
    }

    /// <summary>Starts to copy the elements from <paramref name="start"/> to <paramref name="end"/>, in row-major order.</summary>
    public void Copy(Tensor live, Tensor host, long start, long end, bool toHost)
    {
        using DisposeScope scope = NewDisposeScope();
        if (end - start == live.NumberOfElements)
        {
            CopyBlock(live, host, toHost);
            return;
        }

        if (live.is_contiguous())
        {
            CopyBlock(live.view(-1).narrow(0, start, end - start), host.view(-1).narrow(0, start, end - start), toHost);
            return;
        }

        // There is no flat view, so the range is the end of a row, whole rows, and the beginning of a row.
        long width = live.NumberOfElements / live.size(0);
        while (start < end)
        {
            (long row, long offset) = Math.DivRem(start, width);
            long rows = (end - start) / width;
            if (offset == 0 && rows > 0)
            {
                CopyBlock(live.narrow(0, row, rows), host.narrow(0, row, rows), toHost);
                start += rows * width;
            }
            else
            {
                long count = Math.Min(width - offset, end - start);
                Copy(live.select(0, row), host.select(0, row), offset, offset + count, toHost);
                start += count;
            }
        }
    }

    /// <summary>Waits for all copies that have been started.</summary>
    public void Synchronize()
    {
        foreach (int gpu in _busyGpus)
            cuda.synchronize(new Device(DeviceType.CUDA, gpu));
        _busyGpus.Clear();
    }

    /// <summary>Waits for the kernels of all GPUs that copies have used.</summary>
    public void AwaitKernels()
    {
        foreach (int gpu in _usedGpus)
            cuda.synchronize(new Device(DeviceType.CUDA, gpu));
    }

    private static long BytesOf(Tensor tensor) => tensor.NumberOfElements * tensor.ElementSize;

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

    /// <summary>Leaves its temporary tensors to the caller's dispose scope.</summary>
    private void CopyBlock(Tensor live, Tensor host, bool toHost)
    {
        bool isOnGpu = live.device_type == DeviceType.CUDA;
        if (isOnGpu)
        {
            int gpu = live.device_index;
            _busyGpus.Add(gpu);
            _usedGpus.Add(gpu);
        }

        CopiedBytes += BytesOf(host);
        if (toHost)
            host.copy_(live, isOnGpu);
        else if (host.dtype == live.dtype || host.ElementSize > live.ElementSize)
            live.copy_(host, isOnGpu);
        else
            live.copy_(WithLostDigits(host, live), isOnGpu);
    }
}
