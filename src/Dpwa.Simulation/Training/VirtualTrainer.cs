namespace Dpwa.Simulation.Training;

/// <summary>The model and the training step of one worker in a <see cref="TrainingSimulation"/>.</summary>
/// <param name="parameters">The parameters of the model. For a TorchSharp module, use a <c>ModuleParameterSet</c>. All workers should start
/// from the same values.</param>
/// <param name="step">A function that trains on one batch, including the optimizer step, and returns the loss.</param>
public sealed class VirtualTrainer(IParameterSet parameters, Func<double> step)
{
    internal IParameterSet Parameters { get; } = parameters ?? throw new ArgumentNullException(nameof(parameters));

    internal Func<double> Step { get; } = step ?? throw new ArgumentNullException(nameof(step));
}
