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
