namespace Dpwa.Model;

/// <summary>The properties of an optimizer that determine which state it keeps per parameter.</summary>
/// <param name="Name">The name of its class in <c>torch.optim</c>, such as <c>AdamW</c>, or the full name of another class.</param>
/// <param name="Options">The names of its options that are true or not 0, such as <c>amsgrad</c>.</param>
internal sealed record OptimizerInfo(string Name, IReadOnlyCollection<string> Options);

/// <summary>A value that an optimizer keeps for each parameter. PyTorch and TorchSharp use the same keys.</summary>
/// <param name="Key">Its key in the optimizer state, such as <c>exp_avg</c>.</param>
/// <param name="Role">How it is averaged.</param>
/// <param name="Option">The option without which the optimizer does not use it; null if it always does.</param>
/// <param name="IsNumber">true for one number, exchanged as float32; false for a tensor with its parameter's shape and type.</param>
internal sealed record OptimizerState(string Key, TensorRole Role, string? Option = null, bool IsNumber = false)
{
    private static readonly OptimizerState Step = new("step", TensorRole.StepCount, IsNumber: true);
    private static readonly OptimizerState[] Adam = [Step, Signed("exp_avg"), Positive("exp_avg_sq")];

    private static readonly Dictionary<string, OptimizerState[]> Optimizers = new(StringComparer.OrdinalIgnoreCase)
    {
        ["SGD"] = [Signed("momentum_buffer", "momentum")],
        ["Adam"] = [.. Adam, Positive("max_exp_avg_sq", "amsgrad")],
        ["AdamW"] = [.. Adam, Positive("max_exp_avg_sq", "amsgrad")],
        ["NAdam"] = [.. Adam, new("mu_product", TensorRole.SecondMoment, IsNumber: true)],
        ["RAdam"] = Adam,
        ["SparseAdam"] = Adam,
        ["Adamax"] = [Step, Signed("exp_avg"), Positive("exp_inf")],
        ["Adagrad"] = [Step, Positive("sum")],
        ["Adadelta"] = [Step, Positive("square_avg"), Positive("acc_delta")],
        ["RMSprop"] = [Step, Positive("square_avg"), Signed("momentum_buffer", "momentum"), Signed("grad_avg", "centered")],
        ["Rprop"] = [Step, Signed("prev"), Positive("step_size")],
        ["ASGD"] = [Step, Signed("ax")],
        ["Muon"] = [Signed("momentum_buffer")],
    };

    public static bool IsKnown(OptimizerInfo optimizer) => Optimizers.ContainsKey(optimizer.Name);

    /// <summary>
    /// Returns the state that an optimizer keeps per parameter after its first step. It is empty for an unknown optimizer.
    /// </summary>
    public static IEnumerable<OptimizerState> Of(OptimizerInfo optimizer) => Optimizers
        .GetValueOrDefault(optimizer.Name, [])
        .Where(state => state.Option is null || optimizer.Options.Contains(state.Option, StringComparer.Ordinal));

    /// <summary>Returns the description for the layout, with a name such as <c>exp_avg of 0.weight</c>.</summary>
    public TensorInfo For(TensorInfo parameter) =>
        new($"{Key} of {parameter.Name}", IsNumber ? [] : parameter.Shape, IsNumber ? ElementType.Float32 : parameter.Type, Role);

    private static OptimizerState Signed(string key, string? option = null) => new(key, TensorRole.Momentum, option);

    private static OptimizerState Positive(string key, string? option = null) => new(key, TensorRole.SecondMoment, option);
}
