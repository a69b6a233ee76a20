using OpenTelemetry;
using OpenTelemetry.Metrics;

namespace Dpwa.Monitoring.Tests.Docs;

/// <summary>
/// The code of docs/guides/monitoring.md, so that it is compiled. DocumentTests in Dpwa.TorchSharp.Tests looks for it here.
/// </summary>
internal static class Snippets
{
    /// <summary>Runs in OtlpTests, against a collector.</summary>
    internal static void Otlp(Action train)
    {
        using MeterProvider metrics = Sdk.CreateMeterProviderBuilder().AddMeter("Dpwa").AddOtlpExporter().Build();
        train();
    }
}
