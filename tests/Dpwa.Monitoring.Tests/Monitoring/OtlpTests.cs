using System.Collections.Concurrent;
using System.Net;
using System.Text;
using Dpwa.Cli.Run.Machine;
using Dpwa.Monitoring.Tests.Docs;
using Dpwa.Monitoring.Tests.Support;

namespace Dpwa.Monitoring.Tests.Monitoring;

/// <summary>
/// Runs the code of docs/monitoring.md, which uses OpenTelemetry's own exporter, against a collector in this test.
/// </summary>
public sealed class OtlpTests : IDisposable
{
    private const string Endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT", Protocol = "OTEL_EXPORTER_OTLP_PROTOCOL";

    private readonly IWebProxy _proxy = HttpClient.DefaultProxy;

    public OtlpTests() => HttpClient.DefaultProxy = new WebProxy();     // a proxy could not reach localhost

    public void Dispose()
    {
        Environment.SetEnvironmentVariable(Endpoint, null);
        Environment.SetEnvironmentVariable(Protocol, null);
        HttpClient.DefaultProxy = _proxy;
    }

    [Fact(Timeout = 60_000)]
    public async Task The_exporter_of_OpenTelemetry_sends_the_metrics_to_a_collector()
    {
        await using var collector = new Collector();
        Environment.SetEnvironmentVariable(Endpoint, collector.Address);
        Environment.SetEnvironmentVariable(Protocol, "http/protobuf");
        await using var workers = new Workers(2);

        // The exporter sends everything when it is disposed.
        Snippets.Otlp(workers.AverageWithPlan);

        // Names are plain text within the protobuf messages.
        string metrics = collector.Received("/v1/metrics");
        string[] histograms =
        ["dpwa.exchange.duration", "dpwa.update_wait.duration", "dpwa.exchange.size", "dpwa.exchange.factor", "dpwa.exchange.staleness"];
        Assert.All(StatusMetric.All.Select(metric => metric.Name).Concat(histograms), name =>
            Assert.Contains(name, metrics, StringComparison.Ordinal));
    }

    /// <summary>Accepts every request and reports success.</summary>
    private sealed class Collector : IAsyncDisposable
    {
        private readonly HttpListener _listener = new();
        private readonly ConcurrentQueue<(string Path, string Body)> _received = new();
        private readonly Task _taking;

        public Collector()
        {
            Address = $"http://127.0.0.1:{FreePorts.FindRange(IPAddress.Loopback, 1)}/";
            _listener.Prefixes.Add(Address);
            _listener.Start();
            _taking = TakeAsync();
        }

        public string Address { get; }

        public string Received(string path) =>
            string.Concat(_received.Where(request => request.Path == path).Select(request => request.Body));

        public async ValueTask DisposeAsync()
        {
            _listener.Stop();
            await _taking;
            _listener.Close();
        }

        private async Task TakeAsync()
        {
            try
            {
                while (true)
                {
                    HttpListenerContext context = await _listener.GetContextAsync();
                    using var body = new StreamReader(context.Request.InputStream, Encoding.Latin1);
                    _received.Enqueue((context.Request.Url!.AbsolutePath, await body.ReadToEndAsync()));
                    context.Response.ContentType = "application/x-protobuf";
                    context.Response.Close();
                }
            }
            catch (Exception e) when (e is HttpListenerException or ObjectDisposedException)
            {
                // The test is over.
            }
        }
    }
}
