using System.Diagnostics;
using System.Net;
using System.Text.Json;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Tests.Shared;
using Dpwa.Transport.Sockets;

namespace Dpwa.Monitoring.Tests.Dashboard;

/// <summary>
/// A real Prometheus scrapes the metrics of live workers. tests/prometheus.sh installs Debian's package and runs these
/// tests.
/// </summary>
public sealed class PrometheusTests
{
    [Fact]
    public async Task Prometheus_scrapes_live_workers_and_answers_every_dashboard_query_without_errors()
    {
        string[] folders = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(Path.PathSeparator);
        string? program = folders.Select(path => Path.Combine(path, "prometheus")).FirstOrDefault(File.Exists);
        Assert.SkipWhen(program is null, "There is no 'prometheus' on this machine: 'bash tests/prometheus.sh' installs it.");
        await using var workers = new Workers(3);
        using var folder = new TemporaryFolder();
        await using DashboardServer dashboard = await DashboardServer.StartAsync(
            new() { Title = "c", Workers = ["w1", "w2", "w3"], Data = folder["runs.db"], Port = 0 });
        using var prometheus = new Server(program, folder, dashboard.Address.Port);

        // A proxy from the environment cannot reach this machine.
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false })
        {
            BaseAddress = new Uri($"http://127.0.0.1:{prometheus.Port}"),
        };
        CancellationToken ct = TestContext.Current.CancellationToken;

        // Rates need two scrapes, so the workers continue until there is a rate for each of them.
        while (await Count(http, "rate(dpwa_steps_total[1m]) > 0", ct) < 3)
        {
            ct.ThrowIfCancellationRequested();
            if (prometheus.HasExited)
                Assert.Fail(prometheus.ErrorOutput);
            workers.AverageWithPlan();
            await dashboard.WatchAsync(new[] { View(workers) }.ToAsyncEnumerable(), ct);
        }

        Assert.Equal(3, await Count(http, "dpwa_up == 1", ct));
        Assert.Equal(3, await Count(http, "dpwa_exchanges_total{dpwa_outcome=\"averaged\"} > 0", ct));
        foreach (string query in ClusterMetricsTests.GrafanaQueries().Where(q => !q.StartsWith("label_values(", StringComparison.Ordinal)))
            Assert.True(await Count(http, query.Replace("$worker", ".*", StringComparison.Ordinal), ct) > 0, $"no answer: {query}");

        await File.WriteAllTextAsync(folder["metrics"], await ClusterMetricsTests.Text(View(workers)), ct);
        using var promtool = Process.Start("sh", ["-c", $"promtool check metrics < {folder["metrics"]}"]);
        await promtool.WaitForExitAsync(ct);
        Assert.True(promtool.ExitCode == 0, "promtool finds something wrong with the metrics");
    }

    private static ClusterView View(Workers workers)
    {
        IEnumerable<WorkerStatus> statuses = workers.Connections.Select(connection => connection.Worker.View.Status);
        return Views.At(0, [.. statuses.Select((status, i) => ClusterMetricsTests.Running(status with { Sketch = [i, 1] }))]);
    }

    /// <summary>Returns the number of series that a query finds; −1 while the server is not ready.</summary>
    private static async Task<int> Count(HttpClient http, string query, CancellationToken ct)
    {
        try
        {
            using HttpResponseMessage answer = await http.GetAsync(
                new Uri($"/api/v1/query?query={Uri.EscapeDataString(query)}", UriKind.Relative), ct);
            string text = await answer.Content.ReadAsStringAsync(ct);
            if (answer.StatusCode == HttpStatusCode.ServiceUnavailable)
                return -1;
            Assert.True(answer.IsSuccessStatusCode, $"{query}: {text}");
            using var json = JsonDocument.Parse(text);
            return json.RootElement.GetProperty("data").GetProperty("result").GetArrayLength();
        }
        catch (HttpRequestException)
        {
            return -1;
        }
    }

    /// <summary>A Prometheus process with its data in a folder.</summary>
    private sealed class Server : IDisposable
    {
        private readonly Process _process;
        private readonly Task<string> _errorOutput;

        public Server(string program, TemporaryFolder folder, int target)
        {
            Port = FreePorts.FindRange(IPAddress.Loopback, 1);
            string config = folder["prometheus.yml"];
            File.WriteAllText(config, $$"""
                global: { scrape_interval: 1s }
                scrape_configs:
                  - job_name: dpwa
                    static_configs: [{ targets: ['127.0.0.1:{{target}}'] }]
                """);
            string[] arguments =
                [$"--config.file={config}", $"--storage.tsdb.path={folder["data"]}", $"--web.listen-address=127.0.0.1:{Port}"];
            _process = Process.Start(
                new ProcessStartInfo(program, arguments) { UseShellExecute = false, RedirectStandardError = true })!;
            _errorOutput = _process.StandardError.ReadToEndAsync();
        }

        public int Port { get; }

        public bool HasExited => _process.HasExited;

        /// <summary>The output of the process, once it has exited.</summary>
        public string ErrorOutput => _errorOutput.GetAwaiter().GetResult();

        public void Dispose()
        {
            _process.Kill();
            _process.WaitForExit();
            _process.Dispose();
        }
    }
}
