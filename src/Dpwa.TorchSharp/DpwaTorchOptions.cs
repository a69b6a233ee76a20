using Dpwa.Configuration.Launchers;
using Dpwa.TorchSharp.Binding;
using TorchSharp.Modules;

namespace Dpwa.TorchSharp;

/// <summary>
/// Specifies whether frozen parameters (<c>requires_grad</c> is false when the adapter is created) are exchanged.
/// </summary>
public enum FrozenParameters
{
    /// <summary>
    /// Frozen parameters are exchanged, as in the original dpwa library. Use this if you unfreeze layers during training,
    /// or if frozen layers start from different values.
    /// </summary>
    Include,

    /// <summary>
    /// Frozen parameters are not exchanged, which saves traffic. All workers must start from the same values. A
    /// parameter that is frozen when the adapter is created stays excluded even if you unfreeze it later.
    /// </summary>
    Exclude,
}

/// <summary>
/// Selects which tensors of a model are exchanged. All workers must use the same selection, or their exchanges are
/// rejected.
/// </summary>
/// <remarks>
/// The environment variables <c>DPWA_INCLUDE</c>, <c>DPWA_EXCLUDE</c> and <c>DPWA_INCLUDE_FROZEN</c> replace the defaults
/// of the properties that you do not set.
/// </remarks>
public sealed class DpwaTorchOptions
{
    /// <summary>
    /// Glob patterns for the names of the tensors to exchange. The default is empty, which selects all parameters and
    /// running statistics.
    /// </summary>
    /// <remarks>
    /// Names are those of <c>named_parameters()</c> and <c>named_buffers()</c>. <c>*</c> matches any characters, including
    /// dots, and <c>?</c> matches one character. To average another floating-point buffer, such as a codebook, add a
    /// pattern for it that does not end with <c>*</c>: <c>["*", "*.codebook"]</c>.
    /// </remarks>
    public IReadOnlyList<string> Include { get; init; } = EnvironmentOptions.Current.Include ?? [];

    /// <summary>
    /// Glob patterns for the names of tensors to exclude. They take precedence over <see cref="Include"/>. The default is
    /// empty.
    /// </summary>
    public IReadOnlyList<string> Exclude { get; init; } = EnvironmentOptions.Current.Exclude ?? [];

    /// <summary>
    /// Specifies whether frozen parameters are exchanged. The default is <see cref="FrozenParameters.Exclude"/>, which
    /// saves bandwidth. The adapter logs a warning if an excluded parameter changes.
    /// </summary>
    public FrozenParameters FrozenParameters { get; init; } =
        EnvironmentOptions.Current.IncludeFrozen is true ? FrozenParameters.Include : FrozenParameters.Exclude;

    /// <summary>The model's optimizer, for the constructors that have no optimizer parameter. The default is null.</summary>
    public OptimizerHelper? Optimizer { get; init; }

    internal SimulatedGpu SimulatedGpu { get; init; }
}
