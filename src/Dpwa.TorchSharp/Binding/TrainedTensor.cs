using Dpwa.Model;
using TorchSharp.Modules;
using OptimizerState = TorchSharp.Modules.OptimizerState;

namespace Dpwa.TorchSharp.Binding;

/// <summary>A tensor that an optimizer trains.</summary>
/// <param name="Parameter">The tensor. It is invalid if the module has replaced it.</param>
/// <param name="Optimizer">The optimizer.</param>
/// <param name="State">The optimizer's own object; null if there is none for the tensor.</param>
internal sealed record TrainedTensor(Parameter Parameter, OptimizerInfo Optimizer, OptimizerState? State)
{
    public static IEnumerable<TrainedTensor> Of(OptimizerHelper optimizer)
    {
        OptimizerState[] states = StatesOf(optimizer);
        return optimizer.ParamGroups
            .Cast<ParamGroup>()
            .SelectMany(group => group.Parameters, (group, parameter) => (Parameter: parameter, group.Options))
            .Select((trained, i) => new TrainedTensor(
                trained.Parameter, new(NameOf(optimizer.GetType()), OptionsOn(trained.Options)), states.ElementAtOrDefault(i)));
    }

    /// <summary>Returns the name of the standard optimizer that a type is or extends; otherwise, its full name.</summary>
    private static string NameOf(Type optimizer)
    {
        for (Type type = optimizer; type != typeof(OptimizerHelper); type = type.BaseType!)
        {
            if (type.Assembly == typeof(OptimizerHelper).Assembly)
                return type.Name;
        }

        return optimizer.FullName!;
    }

    private static string[] OptionsOn(OptimizerOptions? options) =>
        [.. (options?.GetType().GetFields() ?? []).Where(f => f.GetValue(options) is true or (double and not 0.0)).Select(f => f.Name)];

    private static OptimizerState[] StatesOf(OptimizerHelper optimizer)
    {
        try
        {
            return [.. optimizer.state_dict().State];
        }
        catch (KeyNotFoundException)
        {
            // The optimizer keeps no state, or the model has replaced its parameters, as it does when it moves or changes its type.
            return [];
        }
    }
}
