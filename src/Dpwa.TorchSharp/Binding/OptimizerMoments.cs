using System.Reflection;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Finds the <see cref="Model.OptimizerState" /> that optimizers keep for each parameter.</summary>
internal static class OptimizerMoments
{
    /// <summary>
    /// Returns the moments of these parameters: none with plain SGD, for example. They are the optimizers' own tensors.
    /// </summary>
    public static IReadOnlyList<SelectedTensor> Of(IEnumerable<OptimizerHelper> optimizers, IReadOnlyList<SelectedTensor> parameters) =>
    [
        .. from parameter in parameters
           join trained in optimizers.SelectMany(States) on parameter.Tensor.Handle equals trained.Parameter.Handle
           from field in trained.State.GetType().GetFields(BindingFlags.Public | BindingFlags.Instance)
           let moment = field.GetValue(trained.State) as Tensor
           where moment is not null && moment.shape.SequenceEqual(parameter.Tensor.shape) && IsUsed(field.Name, trained.Options)
           let name = Model.OptimizerState.Name(field.Name, parameter.Name)
           select new SelectedTensor(name, moment, Model.OptimizerState.RoleOf(field.Name)),
    ];

    /// <summary>Whether at least one parameter of a module belongs to the optimizers.</summary>
    public static bool TrainAny(IEnumerable<OptimizerHelper> optimizers, nn.Module module) => optimizers
        .SelectMany(Trained)
        .Select(trained => trained.Parameter.Handle)
        .Intersect(module.parameters().Select(parameter => parameter.Handle))
        .Any();

    private static IEnumerable<(Parameter Parameter, OptimizerOptions Options)> Trained(OptimizerHelper optimizer) =>
        optimizer.ParamGroups.Cast<ParamGroup>().SelectMany(group => group.Parameters.Select(parameter => (parameter, group.Options)));

    private static IEnumerable<(Parameter Parameter, OptimizerOptions Options, OptimizerState State)> States(OptimizerHelper optimizer)
    {
        IEnumerable<OptimizerState> states = StatesInOrder(optimizer);
        foreach (((Parameter parameter, OptimizerOptions options), OptimizerState state) in Trained(optimizer).Zip(states))
        {
            // SGD creates its momentum in the first step. Starting from zeros gives the same step, except with dampening.
            if (state is SGD.State { momentum_buffer: null } sgd && options is SGD.Options { momentum: > 0 })
                sgd.momentum_buffer = zeros_like(parameter).detach().DetachFromDisposeScope();
            yield return (parameter, options, state);
        }
    }

    /// <summary>RMSProp also keeps the moments that its options turn off. They would only cost traffic.</summary>
    private static bool IsUsed(string moment, OptimizerOptions options) => (moment, options) switch
    {
        ("momentum_buffer", RMSProp.Options { momentum: 0 }) => false,
        ("grad_avg", RMSProp.Options { centered: false }) => false,
        _ => true,
    };

    private static IEnumerable<OptimizerState> StatesInOrder(OptimizerHelper optimizer)
    {
        try
        {
            return optimizer.state_dict().State;
        }
        catch (KeyNotFoundException)
        {
            // The model has replaced its parameters, as it does when it moves or changes its type.
            return [];
        }
    }
}
