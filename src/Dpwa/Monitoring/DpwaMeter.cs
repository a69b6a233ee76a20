using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Reflection;

namespace Dpwa.Monitoring;

/// <summary>
/// The meter <c>Dpwa</c>, named by the OpenTelemetry conventions. Most values are read from the worker's status on
/// request (<see cref="StatusMetric"/>). Only distributions and rare events are recorded as they happen.
/// </summary>
internal static class DpwaMeter
{
    /// <summary>
    /// The number of peers with their own time series. In larger clusters, the other peers share one.
    /// </summary>
    private const int MaxPeers = 100;

    public static readonly string Version = typeof(DpwaMeter)
        .Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
        ?.InformationalVersion
        ?? "";

    private static readonly Meter Meter = new("Dpwa", Version);
    private static readonly ConcurrentDictionary<Observation, Func<WorkerStatus>> Observed = new();

    private static readonly double[] Seconds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];
    private static readonly double[] Tenths = [0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 1];

    /// <summary>The powers of 4 from 1 KiB to 16 GiB.</summary>
    private static readonly long[] Sizes = [.. Enumerable.Range(0, 13).Select(i => 1L << (10 + 2 * i))];

    private static readonly Histogram<double> Exchange = Meter.CreateHistogram<double>(
        "dpwa.exchange.duration",
        "s",
        "The time from the request for a peer's parameters to their last byte.",
        tags: null,
        new() { HistogramBucketBoundaries = Seconds });
    private static readonly Histogram<double> Wait = Meter.CreateHistogram<double>(
        "dpwa.update_wait.duration",
        "s",
        "How long the end of a step blocked the training, including the averaging.",
        tags: null,
        new() { HistogramBucketBoundaries = Seconds });
    private static readonly Histogram<long> Size = Meter.CreateHistogram<long>(
        "dpwa.exchange.size", "By", "The payload bytes of an averaged exchange.", tags: null,
        new() { HistogramBucketBoundaries = Sizes });
    private static readonly Histogram<double> Factor = Meter.CreateHistogram<double>(
        "dpwa.exchange.factor", "1", "The mixing factor, from 0 to 1.", tags: null, new() { HistogramBucketBoundaries = Tenths });
    private static readonly Histogram<double> Staleness = Meter.CreateHistogram<double>(
        "dpwa.exchange.staleness",
        "s",
        "The maximum age of a peer's parameters when they were averaged.",
        tags: null,
        new() { HistogramBucketBoundaries = Seconds });

    private static readonly Counter<long> Skipped = Meter.CreateCounter<long>(
        "dpwa.publish.skipped", "{publish}", "The number of steps whose parameters could not be shared, by reason.");
    private static readonly Counter<long> Rejected = Meter.CreateCounter<long>(
        "dpwa.clients.rejected", "{connection}", "The number of incoming connections that were rejected, by kind of failure.");
    private static readonly Counter<long> OneSided = Meter.CreateCounter<long>(
        "dpwa.swaps.one_sided", "{swap}",
            "The number of exchanges that this worker accepted but could not apply, although the peer may have applied them.");
    private static readonly Counter<long> Outliers = Meter.CreateCounter<long>(
        "dpwa.mixes.limited", "{mix}", "The number of times that a peer's model was rejected as an outlier.");

    static DpwaMeter()
    {
        foreach (StatusMetric metric in StatusMetric.All)
        {
            IEnumerable<Measurement<double>> Read() => Observed.Values.SelectMany(status => Measured(metric, status()));
            _ = metric.Kind switch
            {
                StatusMetricKind.Counter => Meter.CreateObservableCounter(metric.Name, Read, metric.Unit, metric.Description),
                StatusMetricKind.UpDownCounter => Meter.CreateObservableUpDownCounter(metric.Name, Read, metric.Unit, metric.Description),
                _ => (Instrument)Meter.CreateObservableGauge(metric.Name, Read, metric.Unit, metric.Description),
            };
        }
    }

    /// <summary>Includes a worker in the metrics until the returned object is disposed.</summary>
    public static IDisposable Observe(Func<WorkerStatus> status)
    {
        var observation = new Observation();
        Observed[observation] = status;
        return observation;
    }

    public static void Updated(string worker, in UpdateResult result)
    {
        KeyValuePair<string, object?> tag = Of(worker);
        Wait.Record(result.Waited.TotalSeconds, tag, new("dpwa.outcome", result.Outcome.MetricName()));
        if (result.Outcome != UpdateOutcome.Averaged)
            return;
        Exchange.Record(result.Transfer.TotalSeconds, tag);
        Factor.Record(result.Factor, tag);
        Size.Record(result.Bytes, tag);
        Staleness.Record(result.Age.TotalSeconds, tag);
    }

    public static void PublishSkipped(string worker, string reason) => Count(Skipped, Of(worker), new("dpwa.reason", reason));

    public static void OneSidedSwap(string worker) => Count(OneSided, Of(worker));

    public static void OutlierRejected(string worker) => Count(Outliers, Of(worker));

    /// <summary>Lets a listener count the rejected clients, without turning on the other instruments.</summary>
    public static void ReportRejectionsTo(MeterListener listener) => listener.EnableMeasurementEvents(Rejected);

    public static void ClientRejected(string worker, string kind) => Count(Rejected, Of(worker), new("error.type", kind));

    private static void Count(Counter<long> counter, params ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        try
        {
            counter.Add(1, tags);
        }
        catch (Exception)
        {
            // An exception from the user's listener must not end a connection.
        }
    }

    private static KeyValuePair<string, object?> Of(string worker) => new("dpwa.worker", worker);

    private static IEnumerable<Measurement<double>> Measured(StatusMetric metric, WorkerStatus status) =>
        metric
            .Read(status, MaxPeers)
            .Select(reading =>
                metric.Attribute is { } attribute
                    ? new Measurement<double>(reading.Value, Of(status.Name), new(attribute, reading.Attribute))
                    : new Measurement<double>(reading.Value, Of(status.Name)));

    private sealed class Observation : IDisposable
    {
        public void Dispose() => Observed.TryRemove(this, out _);
    }
}
