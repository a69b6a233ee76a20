namespace Dpwa.Simulation.Runs;

/// <summary>The training of a simulation has diverged, so it cannot continue. The message is shown to the user.</summary>
/// <param name="message">The message.</param>
internal sealed class SimulationDivergedException(string message) : Exception(message);
