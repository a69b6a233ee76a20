using Dpwa.Cli.Watch;
using Dpwa.Monitoring;
using Prometheus;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Writes the metrics of a cluster in Prometheus' text format, from the status of its workers. One process serves them
/// all, so workers need no HTTP server. A worker that does not answer has only <c>dpwa_up</c> and <c>dpwa_score</c>, and
/// the counters of a restarted worker start from zero. The number of series grows with the workers, not with the pairs.
/// </summary>
internal static class ClusterMetrics
{
    public const string ContentType = "text/plain; version=0.0.4; charset=utf-8";

    private const string WorkerLabel = "dpwa_worker";

    /// <summary>Writes the metrics; none before the first update.</summary>
    public static Task WriteAsync(ClusterView? view, Stream output, CancellationToken ct = default)
    {
        CollectorRegistry registry = Metrics.NewCustomRegistry();
        MetricFactory factory = Metrics.WithCustomRegistry(registry);
        if (view is null) return registry.CollectAndExportAsTextAsync(output, ct);
        Gauge up = factory.CreateGauge("dpwa_up", "1 if the worker responds; otherwise, 0.", WorkerLabel);
        foreach (WorkerView worker in view.Workers)
            up.WithLabels(worker.Endpoint.Name).Set(worker.State is WatchState.Running ? 1 : 0);
        foreach (StatusMetric metric in StatusMetric.All.Where(metric => !metric.IsOfPeers)) Add(factory, metric, view);

        Gauge score = factory.CreateGauge(
            "dpwa_score", "The lowest flow-control score that any peer gives the worker, from 10 to 1000.", WorkerLabel);
        ILookup<string, PeerStatus> opinions = ClusterView.OpinionsOf(view.Workers);
        foreach (string name in view.Workers.Select(worker => worker.Endpoint.Name).Where(opinions.Contains))
            score.WithLabels(name).Set(opinions[name].Min(peer => peer.Score));

        const string apart = "The root mean square distance between the workers' parameters and their average, estimated from sketches.";
        if (view.ConsensusDistance is { } distance) factory.CreateGauge("dpwa_consensus_distance", apart).Set(distance);

        return registry.CollectAndExportAsTextAsync(output, ct);
    }

    /// <summary>
    /// Returns the name that OpenTelemetry's Prometheus exporters give a metric, so that one Grafana dashboard works
    /// with both: dots become underscores, and the unit and <c>_total</c> are added at the end.
    /// </summary>
    public static string NameOf(StatusMetric metric) => Label(metric.Name)
        + metric.Unit switch { "s" => "_seconds", "By" => "_bytes", _ => "" }
        + (metric.Kind is StatusMetricKind.Counter ? "_total" : "");

    private static void Add(MetricFactory factory, StatusMetric metric, ClusterView view)
    {
        string[] labels = metric.Attribute is { } attribute ? [WorkerLabel, Label(attribute)] : [WorkerLabel];
        Action<string[], double> set;
        if (metric.Kind is StatusMetricKind.Counter)
        {
            Counter counter = factory.CreateCounter(NameOf(metric), metric.Description, labels);
            set = (values, value) => counter.WithLabels(values).IncTo(value);
        }
        else
        {
            Gauge gauge = factory.CreateGauge(NameOf(metric), metric.Description, labels);
            set = (values, value) => gauge.WithLabels(values).Set(value);
        }

        foreach (WorkerView worker in view.Running)
        {
            foreach (StatusReading reading in metric.Read(worker.Status!, 0))
                set(reading.Attribute is { } value ? [worker.Endpoint.Name, value] : [worker.Endpoint.Name], reading.Value);
        }
    }

    private static string Label(string name) => name.Replace('.', '_');
}
