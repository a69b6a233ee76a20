namespace Dpwa.Model;

/// <summary>
/// The names and roles of the tensors that an optimizer keeps for each parameter. They are the same in all frameworks, such as
/// <c>exp_avg of 0.weight</c>.
/// </summary>
internal static class OptimizerState
{
    private const string Separator = " of ";

    private static readonly string[] Signed = ["momentum_buffer", "exp_avg", "grad_avg", "prev", "ax"];

    /// <summary>Returns the name of a tensor in the state of a parameter.</summary>
    public static string Name(string key, string parameter) => key + Separator + parameter;

    /// <summary>Returns the key and the parameter in a <see cref="Name"/>.</summary>
    public static (string Key, string Parameter) Split(string name) =>
        name.Split(Separator, 2) is [var key, var parameter] ? (key, parameter) : (name, name);

    /// <summary>Returns the role of a tensor by its key. All but a few are squares or sums of squares.</summary>
    public static TensorRole RoleOf(string key) =>
        key == "step" ? TensorRole.StepCount : Signed.Contains(key) ? TensorRole.Momentum : TensorRole.SecondMoment;
}
