namespace Dpwa.Simulation.Machines;

/// <summary>The settings of a simulation are invalid. The message is shown to the user.</summary>
/// <param name="message">The message.</param>
internal sealed class SimulationException(string message) : Exception(message);
