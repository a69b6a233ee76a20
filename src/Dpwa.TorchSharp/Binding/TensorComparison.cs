using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Tensors.Selection;
using Dpwa.TorchSharp.Loading;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// Gives the peers hashes of the model around its first step. Workers that start from the same weights and end that step with the same
/// ones have trained on the same batch. Tensors that are not averaged and do not change should be equal.
/// </summary>
internal sealed class TensorComparison(nn.Module net, TensorSelection selection, Worker worker)
{
    private (uint Trained, Dictionary<string, uint> Frozen)? _before;
    private bool _isDone = worker.View.WorldSize == 1;

    /// <summary>Call it when a step begins.</summary>
    public void BeforeStep()
    {
        if (!_isDone)
            _before ??= Read();
    }

    /// <summary>Call it after the optimizer's step, before the model is averaged.</summary>
    public void AfterStep()
    {
        if (_isDone || _before is not var (trainedBefore, frozenBefore))
            return;
        (uint trained, Dictionary<string, uint> frozen) = Read();
        StableHash stable = SampleHashes.OfStable([frozenBefore], [frozen]);
        worker.Program.Data = worker.Program.Data with { FirstBatches = trained == trainedBefore ? 0 : trained, Frozen = stable };
        _isDone = true;
        _before = null;
    }

    /// <summary>A float32 sum would hide a small step, and some devices have no float64.</summary>
    private static double NormOf(Tensor tensor)
    {
        using DisposeScope scope = NewDisposeScope();
        return tensor.abs().cpu().sum(ScalarType.Float64).item<double>();
    }

    private (uint Trained, Dictionary<string, uint> Frozen) Read()
    {
        using DisposeScope scope = NewDisposeScope();
        using IDisposable noGradients = no_grad();
        HashSet<string> averaged = [.. selection.Layout.Tensors.Select(tensor => tensor.Name)];
        List<double> norms = [];
        Dictionary<string, uint> frozen = [];
        foreach ((string name, Tensor tensor, TensorKind kind) in ModuleTensors.Of(net))
        {
            if (!tensor.is_floating_point() || tensor.is_sparse || !selection.Accepts(name))
                continue;
            bool isTrained = kind == TensorKind.Parameter;
            bool isAveraged = averaged.Contains(name);
            if (isTrained && isAveraged)
                norms.Add(NormOf(tensor));
            else if (!isTrained && !isAveraged)
                frozen[$"{name} {tensor.dtype}"] = SampleHashes.FieldsOf(tensor).Values.FirstOrDefault();
        }

        return (SampleHashes.Of(norms), frozen);
    }
}
