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

    /// <summary>Returns true if the tensor is on a device, and has the size and type that peers know; otherwise, false.</summary>
    public bool IsUnchangedOn(Device device) =>
        !Tensor.IsInvalid && Tensor.device_type == device.type && Tensor.device_index == device.index
        && Tensor.dtype == Type && Tensor.NumberOfElements * Type.ElementSize() == Info.ByteLength;
}
