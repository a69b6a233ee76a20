using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>An optimizer of the model. Its state stays local, and is modified only to repair it after a NaN.</summary>
internal sealed class BoundOptimizer(OptimizerHelper optimizer)
{
    public string Name => optimizer.GetType().FullName!;

    /// <summary>Whether it is or extends one of TorchSharp's optimizers. Others may keep their state anywhere.</summary>
    public bool IsStandard
    {
        get
        {
            Type type = optimizer.GetType();
            while (type.Assembly != typeof(OptimizerHelper).Assembly)
                type = type.BaseType!;
            return type != typeof(OptimizerHelper);
        }
    }

    /// <summary>The tensors that it trained at the start. A tensor is invalid if the module has replaced it.</summary>
    public IReadOnlyList<Parameter> Parameters { get; } = [.. optimizer.ParamGroups.Cast<ParamGroup>().SelectMany(g => g.Parameters)];

    /// <summary>Resets the whole state if any value is non-finite. That includes the step counts, for Adam's bias correction.</summary>
    public void Repair()
    {
        List<OptimizerState> states = IsStandard ? States() : [];
        if (states.TrueForAll(IsFinite))
            return;
        IEnumerable<OptimizerOptions> options =
            optimizer.ParamGroups.Cast<ParamGroup>().SelectMany(group => group.Parameters, (group, _) => group.Options);
        foreach ((OptimizerState state, OptimizerOptions ofGroup) in states.Zip(options))
            state.Initialize(ofGroup);
    }

    private List<OptimizerState> States()
    {
        try
        {
            return optimizer.state_dict().State;
        }
        catch (Exception e) when (e is KeyNotFoundException or InvalidOperationException)
        {
            // The model has replaced its parameters, as it does when it moves or changes its type. A warning has said so.
            return [];
        }
    }

    private static bool IsFinite(OptimizerState state)
    {
        using IDisposable scope = NewDisposeScope();
        return state.GetType().GetFields()
            .Select(field => field.GetValue(state))
            .OfType<Tensor>()
            .All(tensor => tensor.IsInvalid || (tensor.is_sparse ? tensor.to_dense() : tensor).isfinite().all().item<bool>());
    }
}
