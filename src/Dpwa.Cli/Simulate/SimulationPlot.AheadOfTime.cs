using Dpwa.Simulation.Runs;

namespace Dpwa.Cli.Simulate;

/// <summary>Replaces SimulationPlot.cs in the Python package, which would otherwise have to carry Skia for one option.</summary>
internal static class SimulationPlot
{
    public static bool IsAvailable => false;

    public static void Write(string path, IReadOnlyList<SimulationReport> reports) => throw new NotSupportedException();
}
