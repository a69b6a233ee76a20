using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Allocates host memory, and converts between its addresses and tensors.</summary>
internal static partial class HostMemory
{
    /// <summary>Returns an uninitialized vector outside of any dispose scope. A GPU copies pinned memory asynchronously.</summary>
    public static Tensor Allocate(long count, ScalarType type, bool isPinned = false)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor vector = empty([count], type, CPU);
        return (isPinned ? vector.pin_memory() : vector).DetachFromDisposeScope();
    }

    /// <summary>Returns a vector that uses existing memory, and does not keep it alive.</summary>
    /// <remarks>Trick: TorchSharp cannot view bytes as another type, so this calls the native function behind its factories.</remarks>
    public static unsafe Tensor View(nint address, long bytes, ScalarType type)
    {
        long count = bytes / type.ElementSize();
        nint handle = NewTensor(address, deleter: 0, &count, dimensions: 1, (sbyte)type, (sbyte)type, (int)DeviceType.CPU, -1, 0);
        if (handle == 0)
            CheckForErrors();
        return Tensor.UnsafeCreateTensor(handle);
    }

    /// <summary>Returns the address of the first element of a tensor in host memory, contiguous or not.</summary>
    public static unsafe nint AddressOf(Tensor tensor)
    {
        using Tensor detached = tensor.detach();
        using Tensor first = detached.as_strided([1], [1], tensor.storage_offset());
        return (nint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(first.bytes));
    }

    /// <summary>
    /// Returns the address of a contiguous tensor in host memory. Returns false if the tensor no longer is one with
    /// <paramref name="byteLength"/> bytes, because it was disposed, moved to a device, resized or transposed.
    /// </summary>
    public static unsafe bool TryAddressOf(Tensor tensor, long byteLength, out nint address)
    {
        address = 0;
        if (tensor.IsInvalid)
            return false;

        // A span holds at most 2 GiB - 1, so larger tensors need explicit checks.
        if (byteLength > int.MaxValue)
        {
            if (tensor.device_type != DeviceType.CPU || !tensor.is_contiguous()
                || tensor.NumberOfElements * tensor.ElementSize != byteLength)
                return false;
            address = AddressOf(tensor);
            return true;
        }

        try
        {
            Span<byte> bytes = tensor.bytes;
            address = (nint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(bytes));
            return bytes.Length == byteLength;
        }
        catch (Exception e) when (e is NotImplementedException or InvalidOperationException or ArgumentException)
        {
            // Tensor.bytes throws these for a tensor that is not contiguous, not in host memory, or too large.
            return false;
        }
    }

    [LibraryImport("LibTorchSharp", EntryPoint = "THSTensor_new")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.AssemblyDirectory | DllImportSearchPath.SafeDirectories)]
    private static unsafe partial nint NewTensor(
        nint data, nint deleter, long* shape, int dimensions, sbyte dataType, sbyte type, int deviceType, int device, byte requiresGrad);
}
