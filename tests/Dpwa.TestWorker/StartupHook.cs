using System.Diagnostics.CodeAnalysis;
using System.Diagnostics.Metrics;

/// <summary>With this assembly in DOTNET_STARTUP_HOOKS, a worker hangs in its 40th step, so that a test never kills it too late.</summary>
[SuppressMessage("Design", "MA0047", Justification = "The runtime looks for this class in the global namespace.")]
internal static class StartupHook
{
    public static void Initialize()
    {
        int steps = 0;
        var listener = new MeterListener { InstrumentPublished = (instrument, own) => own.EnableMeasurementEvents(instrument) };
        listener.SetMeasurementEventCallback<double>((instrument, _, _, _) =>
        {
            if (instrument.Name == "dpwa.update_wait.duration" && ++steps == 40)
                Thread.Sleep(Timeout.Infinite);
        });
        listener.Start();
    }
}
