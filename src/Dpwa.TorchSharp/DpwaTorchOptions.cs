using TorchSharp.Modules;

namespace Dpwa.TorchSharp;

/// <summary>
/// Specifies whether frozen parameters (<c>requires_grad</c> is false when the adapter is created) are exchanged.
/// </summary>
public enum FrozenParameters
{
    /// <summary>
    /// Frozen parameters are exchanged, as in the Python library dpwa. Workers whose frozen layers started from
    /// different values become equal, and you may unfreeze layers during training.
    /// </summary>
    Include,

    /// <summary>
    /// Frozen parameters are not exchanged, which saves traffic. All workers must start from the same values. A
    /// parameter that is frozen when the adapter is created stays excluded even if you unfreeze it later.
    /// </summary>
    Exclude,
}

/// <summary>
/// Selects the tensors of a model that are exchanged. All workers need the same selection; exchanges between different
/// selections are rejected.
/// </summary>
public sealed class DpwaTorchOptions
{
    /// <summary>
    /// Globs for the names of the tensors to exchange, as in <c>named_parameters()</c>, and of running means and
    /// variances, as in <c>named_buffers()</c>. <c>*</c> matches any characters, including dots, and <c>?</c> matches one.
    /// Empty by default, which selects all of them. A glob that does not end with <c>*</c> also selects other buffers with
    /// floating-point elements, such as a codebook: <c>["*", "*.codebook"]</c>.
    /// </summary>
    public IReadOnlyList<string> Include { get; init; } = [];

    /// <summary>
    /// Globs for the names of tensors to exclude. They take precedence over <see cref="Include"/>. Empty by default.
    /// </summary>
    public IReadOnlyList<string> Exclude { get; init; } = [];

    /// <summary>
    /// Specifies whether frozen parameters are exchanged. The default is <see cref="FrozenParameters.Exclude"/>: they
    /// usually do not change, so sending them would only cost traffic. A warning says if they do.
    /// </summary>
    public FrozenParameters FrozenParameters { get; init; } = FrozenParameters.Exclude;

    /// <summary>
    /// The model's optimizer, for constructors without an argument for it. The default is null.
    /// </summary>
    public OptimizerHelper? Optimizer { get; init; }
}
