namespace Dpwa.Simulation.Machines;

/// <summary>A simulation is deadlocked.</summary>
/// <param name="message">The message.</param>
internal sealed class SimulationException(string message) : Exception(message);
