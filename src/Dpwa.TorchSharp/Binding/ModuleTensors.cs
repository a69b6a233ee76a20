using Dpwa.Tensors.Selection;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Lists the tensors of a module for the <see cref="TensorSelection"/>.</summary>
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
    /// Also returns the tensors of moving averages. Those outside the module are named after their weights, so that the same patterns
    /// select both.
    /// </summary>
    /// <exception cref="ArgumentException">An average follows weights that are not in the module.</exception>
    public static IEnumerable<(string Name, Tensor Tensor, TensorKind Kind)> Of(nn.Module module, IReadOnlyList<MovingAverage> averages)
    {
        if (averages.Count == 0)
            return Of(module);
        List<(string Name, Tensor Tensor, TensorKind Kind)> all = [.. Of(module)];
        ILookup<nint, int> indicesByHandle = all.Index().ToLookup(one => one.Item.Tensor.Handle, one => one.Index);
        foreach ((int number, MovingAverage average) in averages.Index())
        {
            foreach ((Tensor mean, Tensor weight, _) in average.Averaged)
            {
                if (!indicesByHandle.Contains(weight.Handle))
                    throw new ArgumentException("A moving average must follow the model that is trained, or one of its submodules.");

                if (indicesByHandle.Contains(mean.Handle))
                {
                    int index = indicesByHandle[mean.Handle].First();
                    all[index] = all[index] with { Kind = TensorKind.MovingAverage };
                }
                else
                {
                    // The format # prints nothing for 0, so the suffixes are .ema, .ema1, .ema2 and so on.
                    string weightName = all[indicesByHandle[weight.Handle].First()].Name;
                    all.Add(($"{weightName}.ema{number:#}", mean, TensorKind.MovingAverage));
                }
            }
        }

        return all;
    }

    /// <summary>Returns several models as one, whose tensor names start with their indices. Disposing it would dispose them.</summary>
    public static nn.Module Combine(IReadOnlyList<nn.Module> nets)
    {
        ArgumentNullException.ThrowIfNull(nets);
        if (nets is [var only])
            return only;
        ModuleList<nn.Module> combined = nn.ModuleList();
        foreach ((int index, nn.Module net) in nets.Index())
            combined.register_module($"{index}", net ?? throw new ArgumentException($"Model {index} is null.", nameof(nets)));
        return combined;
    }

    /// <summary>
    /// Identifies the tensor objects that the module holds now. It changes if one is added, removed, replaced, frozen or unfrozen.
    /// </summary>
    public static int Fingerprint(IEnumerable<(string, Tensor, TensorKind)> tensors)
    {
        var hash = default(HashCode);
        foreach ((string name, Tensor tensor, TensorKind kind) in tensors)
            hash.Add((name, tensor.Handle, kind));
        return hash.ToHashCode();
    }

    /// <summary>Describes a tensor. Its address is known only in host memory.</summary>
    public static ListedTensor Describe(string name, Tensor tensor, TensorKind kind)
    {
        string type = tensor.dtype == ScalarType.Byte ? "uint8" : tensor.dtype.ToString().ToLowerInvariant();
        var described = new ListedTensor(name, kind, type, tensor.shape, tensor.is_sparse ? tensor.shape : tensor.stride(), Address: 0)
        {
            FrameworkProblem = tensor switch
            {
                { is_sparse: true } => "is sparse",
                { device_type: DeviceType.META } => "has no values (it is on the meta device)",
                _ => null,
            },
        };
        if (described is { HasMean: true, Problem: null } && tensor.device_type == DeviceType.CPU)
            return described with { Address = HostMemory.AddressOf(tensor) };
        return described;
    }
}
