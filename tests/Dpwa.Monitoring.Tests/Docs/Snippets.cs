using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using OpenTelemetry;
using OpenTelemetry.Metrics;
using OpenTelemetry.Trace;

namespace Dpwa.Monitoring.Tests.Docs;

/// <summary>
/// The code of docs/monitoring.md, so that it is compiled. DocumentTests in Dpwa.TorchSharp.Tests looks for it here.
/// </summary>
internal static class Snippets
{
    /// <summary>Runs in OtlpTests, against a collector.</summary>
    internal static void Otlp(Action train)
    {
        using MeterProvider metrics = Sdk.CreateMeterProviderBuilder().AddMeter("Dpwa").AddOtlpExporter().Build();
        using TracerProvider traces = Sdk.CreateTracerProviderBuilder().AddSource("Dpwa").AddOtlpExporter().Build();
        train();
    }

    private static void HostedWorker(string[] args)
    {
        HostApplicationBuilder builder = Host.CreateApplicationBuilder(args);
        builder.Services.AddSingleton(host => new DpwaConnection(
            WorkerInfo.Find(options => options with { LoggerFactory = host.GetRequiredService<ILoggerFactory>() })));
        builder.Services.AddHostedService<Trainer>();       // your BackgroundService; it takes the connection in its constructor
        builder.Build().Run();
    }

    private sealed class Trainer(DpwaConnection dpwa) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) => Task.FromResult(dpwa);
    }
}
