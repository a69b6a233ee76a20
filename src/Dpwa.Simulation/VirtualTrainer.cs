namespace Dpwa.Simulation;

/// <summary>The model and the training step of one worker in a simulation.</summary>
/// <param name="parameters">The parameters of the model. For a TorchSharp module, use a <c>ModuleParameterSet</c>.</param>
/// <param name="step">A function that trains on one batch, including the optimizer step, and returns the loss.</param>
public sealed class VirtualTrainer(IParameterSet parameters, Func<double> step)
{
    /// <summary>A function that evaluates the model for <see cref="CurvePoint.Evaluation"/>, such as on a validation set.</summary>
    public Func<double>? Evaluate { get; init; }

    internal IParameterSet Parameters { get; } = parameters ?? throw new ArgumentNullException(nameof(parameters));

    internal Func<double> Step { get; } = step ?? throw new ArgumentNullException(nameof(step));
}
