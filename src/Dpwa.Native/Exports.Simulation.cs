using System.Runtime.InteropServices;
using Dpwa.Simulation;

namespace Dpwa.Native;

// The simulation of the caller's model in virtual time.
internal static unsafe partial class Exports
{
    [UnmanagedCallersOnly(EntryPoint = "dpwa_simulate")]
    public static Status Simulate(NativeSimulation* simulation, NativePoint* points) => Call(() =>
    {
        if (simulation is null || simulation->Size < sizeof(NativeSimulation) || simulation->Call is null || points is null)
            throw new ArgumentException("The simulation, its callback or its points are missing, or its size is not set.");

        LearningCurve curve = new CallerSimulation(simulation).Run();
        foreach ((int index, CurvePoint point) in curve.Points.Append(curve.Merged).Index())
            points[index] = new(point);
        return Status.Ok;
    });
}
