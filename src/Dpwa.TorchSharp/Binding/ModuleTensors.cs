using Dpwa.Tensors.Selection;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Lists the tensors of a module for the <see cref="TensorSelector"/>.</summary>
internal static class ModuleTensors
{
    /// <summary>Returns the parameters and then the buffers, without non-persistent ones, which the model computes itself.</summary>
    public static IEnumerable<(string Name, Tensor Tensor, TensorKind Kind)> Of(nn.Module module)
    {
        foreach ((string name, Parameter parameter) in module.named_parameters())
            yield return (name, parameter, parameter.requires_grad ? TensorKind.Parameter : TensorKind.FrozenParameter);
        foreach ((string name, Tensor buffer) in module.named_buffers(recurse: true, include_nonpersistent: false))
            yield return (name, buffer, TensorKind.Buffer);
    }

    /// <summary>
    /// Identifies the tensor objects that the module holds now. It changes if one is added, removed, replaced, frozen or unfrozen.
    /// </summary>
    public static int Fingerprint(nn.Module module)
    {
        var hash = default(HashCode);
        foreach ((string name, Tensor tensor, TensorKind kind) in Of(module))
            hash.Add((name, tensor.Handle, kind));
        return hash.ToHashCode();
    }

    /// <summary>Describes a tensor. Its address is known only in host memory.</summary>
    public static ModelTensor Describe(string name, Tensor tensor, TensorKind kind)
    {
        string type = tensor.dtype == ScalarType.Byte ? "uint8" : tensor.dtype.ToString().ToLowerInvariant();
        var described = new ModelTensor(name, kind, type, tensor.shape, tensor.is_sparse ? tensor.shape : tensor.stride(), Address: 0)
        {
            FrameworkProblem = tensor.is_sparse ? "is sparse"
                : tensor.device_type == DeviceType.META ? "has no values (it is on the meta device)"
                : null,
        };
        return described is { HasMean: true, Problem: null } && tensor.device_type == DeviceType.CPU
            ? described with { Address = HostMemory.AddressOf(tensor) }
            : described;
    }
}
