using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>A tensor of the model and the form in which it is exchanged, which never changes.</summary>
/// <param name="Tensor">The module's tensor.</param>
/// <param name="Info">The name, shape and type for peers. The model's own type may be another one by now.</param>
/// <param name="Type">The same type as torch names it.</param>
internal sealed record ExchangedTensor(Tensor Tensor, TensorInfo Info, ScalarType Type)
{
    public bool CanBeAveragedInPlace => Tensor.device_type == DeviceType.CPU && Tensor.is_contiguous() && Tensor.dtype == Type;
}

/// <summary>The tensors of a module, bound to host memory.</summary>
internal sealed class ModuleBinding : IDisposable
{
    private readonly List<BoundTensor> _tensors = [];
    private readonly List<Device> _cudaDevices = [];
    private readonly nint[] _addresses;

    /// <param name="exchanged">The tensors.</param>
    /// <param name="stageAll">Also copies tensors that could be averaged in place, as if they were on a device. For
    /// tests.</param>
    public ModuleBinding(IReadOnlyList<ExchangedTensor> exchanged, bool stageAll)
    {
        foreach (ExchangedTensor one in exchanged)
        {
            Tensor tensor = one.Tensor;
            _tensors.Add(new BoundTensor(one, stageAll || !one.CanBeAveragedInPlace));
            if (tensor.device_type == DeviceType.CUDA && _cudaDevices.TrueForAll(d => d.index != tensor.device_index))
                _cudaDevices.Add(tensor.device);
        }

        _addresses = new nint[exchanged.Count];
        if (!TryRefresh())
            throw new InvalidOperationException("The model changed while it was being bound.");
    }

    public bool IsStaged => _tensors.Exists(tensor => tensor.IsStaged);

    /// <summary>
    /// Finds the present addresses of the tensors. Returns false if a tensor was replaced. Takes less than 1 µs for
    /// each tensor and allocates nothing.
    /// </summary>
    public bool TryRefresh()
    {
        for (int i = 0; i < _tensors.Count; i++)
        {
            if (!_tensors[i].TryAddress(out _addresses[i]))
                return false;
        }

        return true;
    }

    /// <summary>Copies staged tensors to the host and waits for all copies of their devices.</summary>
    public void ToHost()
    {
        foreach (BoundTensor tensor in _tensors)
            tensor.ToHost();
        Synchronize();
    }

    /// <summary>Copies staged tensors back and waits for all copies of their devices.</summary>
    public void FromHost()
    {
        foreach (BoundTensor tensor in _tensors)
            tensor.FromHost();
        Synchronize();
    }

    /// <summary>Returns the elements of a tensor, also after the module has disposed it.</summary>
    public Tensor Elements(int tensor) => _tensors[tensor].Elements;

    public nint Address(int tensor) => _addresses[tensor];

    public void Dispose() => _tensors.ForEach(t => t.Dispose());

    private void Synchronize()
    {
        foreach (Device device in _cudaDevices)
            cuda.synchronize(device);
    }
}
