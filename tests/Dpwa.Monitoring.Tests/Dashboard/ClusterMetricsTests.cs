using System.Globalization;
using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Monitoring.Tests.Dashboard;

/// <summary>Tests the metrics that Prometheus gets for a cluster, and the Grafana dashboard that shows them.</summary>
public sealed partial class ClusterMetricsTests
{
    [Fact]
    public async Task Each_worker_has_its_own_samples()
    {
        WorkerStatus other = Status("w2") with { Step = 7, Loss = null, Samples = null, Sketch = [3, 0] };
        Dictionary<string, double> samples = await Scrape(Status("w1"), other);
        Assert.Equal(100, samples["""dpwa_steps_total{dpwa_worker="w1"}"""]);
        Assert.Equal(7, samples["""dpwa_steps_total{dpwa_worker="w2"}"""]);
        Assert.Equal(0.25, samples["""dpwa_loss{dpwa_worker="w1"}"""]);
        Assert.DoesNotContain("""dpwa_loss{dpwa_worker="w2"}""", samples.Keys);
        Assert.DoesNotContain("""dpwa_samples_total{dpwa_worker="w2"}""", samples.Keys);
        Assert.Equal(90, samples["""dpwa_exchanges_total{dpwa_worker="w1",dpwa_outcome="averaged"}"""]);
        Assert.Equal(3, samples["""dpwa_exchanges_total{dpwa_worker="w1",dpwa_outcome="timed_out"}"""]);
        Assert.Equal(1.5, samples["""dpwa_blocked_time_seconds_total{dpwa_worker="w1"}"""]);
        Assert.Equal(1000, samples["""dpwa_network_io_bytes_total{dpwa_worker="w1",network_io_direction="receive"}"""]);
        Assert.Equal(500, samples["""dpwa_network_io_bytes_total{dpwa_worker="w1",network_io_direction="transmit"}"""]);
        Assert.Equal(1, samples["""dpwa_peers{dpwa_worker="w1",dpwa_peer_state="backing_off"}"""]);
        Assert.Equal(0, samples["""dpwa_peers{dpwa_worker="w1",dpwa_peer_state="left"}"""]);
        Assert.Equal(1, samples["dpwa_consensus_distance"]);

        // After a restart, counters start again, as Prometheus expects.
        Assert.Equal(1, (await Scrape(Status("w1") with { Step = 1 }))["""dpwa_steps_total{dpwa_worker="w1"}"""]);
    }

    [Fact]
    public async Task A_worker_that_does_not_answer_has_only_the_lowest_score_that_a_peer_gives_it()
    {
        ClusterView view = Views.At(
            0,
            Running(Status("w1")),
            Views.Silent("w2"),
            Running(Status("w3") with { Peers = [new("w2", "", 400, PeerState.Available, null, 0, 0, 0, 0)] }));
        Dictionary<string, double> samples = await Scrape(view);
        Assert.Equal(
            [("""dpwa_score{dpwa_worker="w2"}""", 400), ("""dpwa_up{dpwa_worker="w2"}""", 0)],
            samples
                .Where(sample => sample.Key.Contains("\"w2\"", StringComparison.Ordinal))
                .Select(sample => (sample.Key, sample.Value))
                .Order());
        Assert.Equal(1, samples["""dpwa_up{dpwa_worker="w1"}"""]);
    }

    [Fact]
    public async Task The_number_of_series_does_not_grow_with_the_pairs()
    {
        string[] names = [.. Enumerable.Range(0, 64).Select(i => $"w{i}")];
        IEnumerable<WorkerStatus> workers = names.Select(name =>
            Status(name) with
            {
                Peers = [.. names.Where(n => n != name).Select(n => new PeerStatus(n, "", 1000, PeerState.Available, null, 0, 0, 0, 0))],
            });
        Assert.InRange((await Scrape([.. workers])).Count, 64 * 10, 64 * 30);
    }

    /// <summary>A status comes from an untrusted worker. It must neither add lines nor make a scrape fail.</summary>
    [Fact]
    public async Task A_hostile_worker_cannot_change_the_metrics_of_others()
    {
        WorkerStatus evil = Status("\"} 1\nfake_metric 1\n") with
        {
            Outcomes = [.. Enumerable.Repeat(1L, 1000)],
            BlockedSeconds = double.NaN,
            Clock = double.PositiveInfinity,
            Step = long.MinValue,
            Sketch = [float.NaN],
            Peers = [new("x\"} 1\nfake_metric 1\n", "", double.NaN, (PeerState)99, null, -5, long.MaxValue, 0, 0)],
        };
        Dictionary<string, double> samples = await Scrape(Status("w1"), evil);
        Assert.Equal(100, samples["""dpwa_steps_total{dpwa_worker="w1"}"""]);
        Assert.DoesNotContain(samples.Keys, k => k.StartsWith("fake", StringComparison.Ordinal));
    }

    [Fact]
    public async Task The_Grafana_dashboard_shows_every_metric_and_queries_no_other()
    {
        string text = await Text(Views.At(0, Running(Status("w1")), Running(Status("w2"))));
        HashSet<string> known = [.. Word().Matches(Quoted().Replace(text, "")).Select(m => m.Value)];
        Assert.Contains("dpwa_steps_total", known);
        Assert.All(GrafanaQueries(), query => Assert.Empty(Word().Matches(Quoted().Replace(query, "")).Select(m => m.Value).Except(known)));
        IEnumerable<StatusMetric> shown = StatusMetric.All.Where(metric => !metric.IsOfPeers && metric.Name != "dpwa.snapshot.size");
        Assert.All(shown, metric =>
            Assert.Contains(ClusterMetrics.NameOf(metric), string.Join(' ', GrafanaQueries()), StringComparison.Ordinal));
    }

    [Fact]
    public void The_Grafana_dashboard_leaves_out_exactly_the_outcomes_that_are_neither_a_success_nor_a_failure()
    {
        IEnumerable<string> neutral = Enum.GetValues<UpdateOutcome>()
            .Where(outcome => outcome is not UpdateOutcome.Averaged && !outcome.IsFailure()).Select(UpdateOutcomes.MetricName);
        string filter = string.Join(' ', GrafanaQueries()).Split("dpwa_outcome!~\"")[1].Split('"')[0];
        Assert.Equal(neutral.Order(StringComparer.Ordinal), filter.Split('|').Order(StringComparer.Ordinal));
    }

    /// <summary>Returns all queries of docs/grafana/dpwa.json, including the one of the variable.</summary>
    internal static IReadOnlyList<string> GrafanaQueries()
    {
        using var dashboard = JsonDocument.Parse(Repository.Read("docs/grafana/dpwa.json"));
        return
        [
            .. from panel in dashboard.RootElement.GetProperty("panels").EnumerateArray()
               from target in panel.GetProperty("targets").EnumerateArray()
               select target.GetProperty("expr").GetString()!,
            dashboard.RootElement.GetProperty("templating").GetProperty("list")[0].GetProperty("query").GetProperty("query").GetString()!,
        ];
    }

    internal static WorkerView Running(WorkerStatus status) =>
        new(new(status.Name, "127.0.0.1", 1), WatchState.Running, Views.Start) { Status = status };

    internal static async Task<string> Text(ClusterView view)
    {
        using var output = new MemoryStream();
        await ClusterMetrics.WriteAsync(view, output, TestContext.Current.CancellationToken);
        return Encoding.UTF8.GetString(output.ToArray());
    }

    internal static WorkerStatus Status(string name) => new()
    {
        Name = name,
        Version = "1",
        Incarnation = 1,
        Process = 1,
        Started = DateTimeOffset.UnixEpoch,
        Now = DateTimeOffset.UnixEpoch,
        Step = 100,
        Clock = 99.5,
        Loss = 0.25,
        Samples = 3200,
        BlockedSeconds = 1.5,
        Outcomes = [90, 2, 1, 3, 4, 0],
        SnapshotBytes = 64,
        Sketch = [1, 0],
        Peers = [new("w2", "127.0.0.1:1", 900, PeerState.BackingOff, "w2 hung up", 1000, 500, 90, 8)],
    };

    private static Task<Dictionary<string, double>> Scrape(params WorkerStatus[] workers) =>
        Scrape(Views.At(0, [.. workers.Select(Running)]));

    private static async Task<Dictionary<string, double>> Scrape(ClusterView view) =>
        (await Text(view))
            .Split('\n', StringSplitOptions.RemoveEmptyEntries)
        .Where(line => line[0] != '#')
            .ToDictionary(
                line => line[..line.LastIndexOf(' ')],
                line => double.Parse(line[(line.LastIndexOf(' ') + 1)..], CultureInfo.InvariantCulture));

    [GeneratedRegex(@"\b(?:dpwa|network)_\w+")]
    private static partial Regex Word();

    [GeneratedRegex("\"[^\"]*\"")]
    private static partial Regex Quoted();
}
