using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// A tensor of the module, and the host memory in which its elements are read and averaged: its own, or a copy if it is
/// on a device, not in row-major order, or not of the type that is exchanged.
/// </summary>
/// <remarks>
/// The engine works on raw addresses, but a program may move or replace a tensor between two steps. So
/// <see cref="ModuleParameterSet"/> calls <see cref="TryRefresh"/> in each load, on the training thread, and binds the
/// tensors anew if that fails.
/// </remarks>
internal sealed class BoundTensor(ExchangedTensor tensor, Staging staging) : IDisposable
{
    private readonly long? _stagedAt = staging.Add(tensor);
    private nint _ownAddress;

    public bool IsStaged => _stagedAt is not null;

    /// <summary>
    /// A view of the elements outside of autograd. It keeps them after the module has disposed its tensor.
    /// </summary>
    public Tensor Elements { get; private set; } = Detach(tensor.Tensor);

    /// <summary>The row-major elements in host memory, after <see cref="TryRefresh"/> and, if it is staged, a load.</summary>
    public nint Address
    {
        get
        {
            if (_stagedAt is not { } offset)
                return _ownAddress;
            if (staging.Address == 0)
                throw new InvalidOperationException($"Tensor '{tensor.Info.Name}' must be loaded first.");
            return staging.Address + (nint)offset;
        }
    }

    /// <summary>
    /// Finds the current memory of the tensor. Returns false if the module replaced it, and it must be bound again. Unless the tensor is
    /// staged, this takes less than 1 µs and allocates nothing.
    /// </summary>
    public bool TryRefresh()
    {
        Tensor live = tensor.Tensor;
        if (IsStaged)
        {
            if (live.IsInvalid || !live.shape.SequenceEqual(tensor.Info.Shape))
                return false;
            Renew();
            return true;
        }

        if (!HostMemory.TryAddressOf(live, tensor.Info.ByteLength, out nint address))
            return false;
        if (address != _ownAddress)
        {
            Renew();
            _ownAddress = address;
        }

        return true;
    }

    /// <summary>Copies a range of bytes to host memory or back, if the tensor is staged.</summary>
    public void Copy(long start, long length, bool toHost)
    {
        if (!IsStaged)
            return;
        using Tensor host = HostMemory.View(Address + (nint)start, length, tensor.Type);
        staging.Copy(Elements, start / host.ElementSize, host, toHost);
    }

    /// <summary>Releases the binding's view, but not the module's tensor.</summary>
    public void Dispose() => Elements.Dispose();

    /// <summary>Follows set_(), which gives the tensor other memory.</summary>
    private void Renew()
    {
        Elements.Dispose();
        Elements = Detach(tensor.Tensor);
    }

    /// <summary>
    /// Copying into this view needs no no_grad scope. It shares the version counter with the parameter, so autograd
    /// still notices a write between forward and backward.
    /// </summary>
    private static Tensor Detach(Tensor live) => live.detach().DetachFromDisposeScope();
}
