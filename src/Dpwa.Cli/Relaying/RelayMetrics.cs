using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Relays.Service;
using Prometheus;

namespace Dpwa.Cli.Relaying;

/// <summary>Reads the health and the metrics of a relay. Like <c>dpwa runs</c>, it opens no run and loads no weights.</summary>
internal sealed class RelayMetrics : IDisposable
{
    private const string RunLabel = "dpwa_run";

    private readonly RelayHost _host;
    private readonly MeterListener _listener = new();
    private readonly ConcurrentDictionary<string, long> _rejectionsByKind = [];

    /// <summary>Starts to count the rejected clients.</summary>
    public RelayMetrics(RelayHost host)
    {
        _host = host;
        _listener.SetMeasurementEventCallback<long>(CountRejection);
        DpwaMeter.ReportRejectionsTo(_listener);
    }

    /// <summary>Returns a sentence for each run whose last save has failed. The relay is healthy if there is none.</summary>
    public string[] FindProblems() =>
        [.. from run in _host.Runs where run.HasFailedToSave select $"The last save of {Words.Run(run.Name)} has failed."];

    /// <summary>Writes the metrics in Prometheus' text format.</summary>
    public Task WriteAsync(Stream output, CancellationToken ct)
    {
        CollectorRegistry registry = Metrics.NewCustomRegistry();
        MetricFactory factory = Metrics.WithCustomRegistry(registry);
        bool isHealthy = FindProblems() is [];
        factory.CreateGauge("dpwa_relay_healthy", "0 if the last save of a run has failed; otherwise, 1.").Set(isHealthy ? 1 : 0);
        factory.CreateGauge("dpwa_relay_connections", "Open connections, including those without the key.").Set(_host.OpenConnections);
        factory.CreateCounter("dpwa_relay_forwarded_bytes_total", "Bytes passed on between workers.").IncTo(_host.BytesForwarded);
        Counter rejected = factory.CreateCounter("dpwa_relay_clients_rejected_total", "Rejected connections.", "error_type");
        foreach ((string kind, long count) in _rejectionsByKind) rejected.WithLabels(kind).IncTo(count);

        AddRuns(factory);
        return registry.CollectAndExportAsTextAsync(output, ct);
    }

    public void Dispose() => _listener.Dispose();

    private void AddRuns(MetricFactory factory)
    {
        Gauge state = factory.CreateGauge("dpwa_relay_run_state", "1 for the present state of the run.", RunLabel, "state");
        Gauge workers = OfRun("workers", "Workers that are connected to the relay.");
        Gauge progress = OfRun("progress", "Progress of the saved model, from 0 to 1.");
        Gauge steps = OfRun("steps", "Updates of all workers in the saved model.");
        Gauge size = OfRun("size_bytes", "Size of all files of the run.");
        Gauge age = OfRun("save_age_seconds", "Time since the model was saved.");
        Counter failed = factory.CreateCounter("dpwa_relay_run_failed_saves_total", "Failed saves of the model.", RunLabel);
        var failedSaves = _host.Runs.ToDictionary(run => run.Name, run => run.Relay.RelayStore?.FailedSaves ?? 0);
        foreach (Schema.RunListing run in RelayCatalog.List(_host).Runs)
        {
            state.WithLabels(run.Name, CatalogTable.NameOf(run.State)).Set(1);
            workers.WithLabels(run.Name).Set(run.Workers);
            size.WithLabels(run.Name).Set(run.Bytes);
            failed.WithLabels(run.Name).IncTo(failedSaves.GetValueOrDefault(run.Name));
            if (run.HasProgress) progress.WithLabels(run.Name).Set(run.Progress);
            if (run.HasSteps) steps.WithLabels(run.Name).Set(run.Steps);
            if (run.HasAgeSeconds) age.WithLabels(run.Name).Set(run.AgeSeconds);
        }

        Gauge OfRun(string name, string help) => factory.CreateGauge($"dpwa_relay_run_{name}", help, RunLabel);
    }

    private void CountRejection(Instrument instrument, long count, ReadOnlySpan<KeyValuePair<string, object?>> tags, object? state)
    {
        foreach ((string name, object? value) in tags)
        {
            if (name == "error.type") _rejectionsByKind.AddOrUpdate($"{value}", count, (_, before) => before + count);
        }
    }
}
