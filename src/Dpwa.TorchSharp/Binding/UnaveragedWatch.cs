using System.Runtime.InteropServices;
using Dpwa.Configuration;
using Dpwa.Tensors.Selection;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Ends a training in which parameters change that are not averaged, because each worker would end with its own values.</summary>
internal sealed class UnaveragedWatch(nn.Module net, ModuleParameterSet parameters) : IDisposable
{
    /// <summary>The work of up to this many steps is not worth a file.</summary>
    private const int FewSteps = 8;

    private readonly FrozenWatch _watch = new(() => Find(parameters));
    private long _steps;

    /// <summary>Counts a step, and throws if a check is due and finds a change.</summary>
    /// <param name="isLate">true to throw in the next step instead, which does not wait for the device.</param>
    public void Step(bool isLate)
    {
        if (parameters.TakeChange())
            _watch.CheckNext();
        ThrowIfAny(_watch.Step(isLate));
        _steps++;
    }

    /// <summary>Throws if a parameter has changed.</summary>
    public void Check() => ThrowIfAny(_watch.Changed());

    /// <summary>Throws if an optimizer is about to change a parameter.</summary>
    public void CheckGradients()
    {
        HashSet<nint> optimized = [.. parameters.Trained.Where(one => !one.IsInvalid).Select(IdentityOf)];
        ThrowIfAny(
        [
            .. from one in Find(parameters)
               where optimized.Contains(IdentityOf(one.Tensor)) && HasGradient(one.Tensor)
               select one.Name,
        ]);
    }

    /// <inheritdoc cref="FrozenWatch.Forget"/>
    public void Forget() => _watch.Forget();

    public void Dispose() => _watch.Dispose();

    /// <summary>Returns the parameters that are neither averaged nor excluded, and those that an optimizer has outside the model.</summary>
    private static IEnumerable<(string Name, Tensor Tensor)> Find(ModuleParameterSet parameters)
    {
        (string Name, Tensor Tensor, TensorKind Kind)[] listed = [.. parameters.Tensors];
        HashSet<nint> averaged = [.. parameters.Exchanged.Where(one => !one.Tensor.IsInvalid).Select(one => IdentityOf(one.Tensor))];
        ILookup<string, TensorInfo> infos = parameters.Exchanged.ToLookup(one => one.Info.Name, one => one.Info);
        foreach ((string name, Tensor tensor, TensorKind kind) in listed)
        {
            // A tensor that has replaced another one of its name is averaged from the next search on.
            bool isAveraged = averaged.Contains(IdentityOf(tensor)) || infos[name].Any(info => info.Shape.SequenceEqual(tensor.shape));
            bool isParameter = kind is TensorKind.Parameter or TensorKind.FrozenParameter;
            if (isParameter && !isAveraged && tensor.is_floating_point() && parameters.Selection.Accepts(name))
                yield return (name, tensor);
        }

        averaged.UnionWith(listed.Select(one => IdentityOf(one.Tensor)));
        foreach ((int index, Tensor tensor) in parameters.Trained.Index())
        {
            if (!tensor.IsInvalid && !averaged.Contains(IdentityOf(tensor)))
                yield return ($"parameter {index} of the optimizer, which is not in the model", tensor);
        }
    }

    /// <summary>Tied tensors have the same memory, whose address is known only on the CPU.</summary>
    private static nint IdentityOf(Tensor tensor) =>
        ModuleTensors.Describe("", tensor, TensorKind.Parameter).Address is not 0 and var address ? address : tensor.Handle;

    private static bool HasGradient(Tensor tensor)
    {
        using DisposeScope scope = NewDisposeScope();

        // A frozen parameter may still have a gradient from an earlier training.
        return tensor is { requires_grad: true, grad: { } gradient } && (gradient.is_sparse || gradient.count_nonzero().item<long>() > 0);
    }

    private void ThrowIfAny(IReadOnlyList<string> changed)
    {
        if (changed.Count == 0)
            return;
        string remedy = changed.All(parameters.Frozen.Contains)
            ? "To average parameters that are frozen at first, set DpwaTorchOptions.FrozenParameters to Include."
            : "Finish building the model before you pass it to Dpwa, and include every module that the optimizer trains.";
        string message = "These parameters change in the training, but are not averaged, so each worker would end with other values: "
            + $"{Words.List(changed, most: 5)}. {remedy} To give each worker its own values, add them to DpwaTorchOptions.Exclude.";
        if (_steps > FewSteps)
            message += $" {TrySave()}";
        throw new DpwaConfigurationException([new ConfigurationError(File: null, Line: 0, Column: 0, message)]);
    }

    /// <summary>Saves the model. Returns a sentence that says where, or why that has failed.</summary>
    private string TrySave()
    {
        string path = Path.GetFullPath($"dpwa-weights-{Path.GetFileNameWithoutExtension(Path.GetRandomFileName())}.dat");
        try
        {
            net.save(path);
            return $"To continue from this worker's weights, call net.load(\"{path}\").";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ExternalException)
        {
            return $"This worker's weights could not be saved: {e.Message}";
        }
    }
}
