using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// A tensor of the module or of its optimizer, and the host memory in which its elements are read and averaged: its own, or a copy if it is
/// on a device, not in row-major order, or not of the type that is exchanged.
/// </summary>
internal sealed class BoundTensor : IDisposable
{
    private readonly Tensor _live;
    private readonly long _byteLength;
    private readonly Tensor? _copy;
    private nint _address;

    public BoundTensor(ExchangedTensor tensor, bool isStaged)
    {
        (_live, _byteLength) = (tensor.Tensor, tensor.Info.ByteLength);
        Elements = Detach();
        if (!isStaged)
            return;
        _copy = empty(_live.shape, tensor.Type).DetachFromDisposeScope();
        if (IsOnCuda)
        {
            // Only with page-locked memory do copies run at full speed and in parallel.
            Tensor pageable = _copy;
            _copy = pageable.pin_memory().DetachFromDisposeScope();
            pageable.Dispose();
        }

        _address = HostMemory.AddressOf(_copy);
    }

    public bool IsStaged => _copy is not null;

    /// <summary>
    /// A view of the elements outside of autograd. It keeps them after the module has disposed its tensor.
    /// </summary>
    public Tensor Elements { get; private set; }

    private bool IsOnCuda => _live.device_type == DeviceType.CUDA;

    /// <summary>
    /// Finds the row-major elements in host memory. Returns false if the module replaced the tensor, which must then be
    /// bound again.
    /// </summary>
    public bool TryAddress(out nint address)
    {
        address = _address;
        if (IsStaged)
            return !_live.IsInvalid;
        if (!HostMemory.TryAddressOf(_live, _byteLength, out address))
            return false;
        if (address != _address)
        {
            Renew();
            _address = address;
        }

        return true;
    }

    /// <summary>Copies the elements to host memory, unless they are there.</summary>
    public void ToHost()
    {
        if (_copy is null)
            return;
        Renew();
        Copy(Elements, _copy);
    }

    /// <summary>Copies the elements back from host memory.</summary>
    public void FromHost()
    {
        if (_copy is null)
            return;
        if (_copy.dtype == Elements.dtype || _copy.ElementSize > Elements.ElementSize)
        {
            Copy(_copy, Elements);
            return;
        }

        using Tensor exact = WithLostDigits(_copy, Elements);
        Copy(exact, Elements);
    }

    /// <summary>Releases what the binding allocated, not the module's tensor.</summary>
    public void Dispose()
    {
        Elements.Dispose();
        _copy?.Dispose();
    }

    /// <summary>
    /// Adds what rounding to the exchanged type has removed. Otherwise, a model that was converted to a wider type would lose small steps.
    /// </summary>
    private static Tensor WithLostDigits(Tensor host, Tensor live)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor next = host.to(live.dtype, live.device), old = live.to(host.dtype).to(live.dtype), lost = live - old;
        double precision = Math.ScaleB(1, host.dtype switch { ScalarType.BFloat16 => -7, ScalarType.Float16 => -10, _ => -23 });

        // The digits of a much larger value, or of a NaN, mean nothing for the new one.
        return where(next.eq(old), live, where(lost.abs().le(next.abs() * precision), next + lost, next)).MoveToOuterDisposeScope();
    }

    /// <summary>Follows set_(), which gives the tensor other memory.</summary>
    private void Renew()
    {
        Elements.Dispose();
        Elements = Detach();
    }

    /// <summary>
    /// Copying into this view needs no no_grad scope. It shares the version counter with the parameter, so autograd
    /// still notices a write between forward and backward.
    /// </summary>
    private Tensor Detach() => _live.detach().DetachFromDisposeScope();

    private void Copy(Tensor source, Tensor target)
    {
        // Some in-place operations of TorchSharp return the same object, others a new one for the same tensor.
        Tensor result = target.copy_(source, IsOnCuda);
        if (!ReferenceEquals(result, target))
            result.Dispose();
    }
}
