using System.Collections.Concurrent;
using System.Net;
using System.Text;
using Dpwa.Monitoring.Tests.Docs;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Monitoring.Tests.Monitoring;

/// <summary>
/// Runs the code of docs/guides/monitoring.md, which uses OpenTelemetry's own exporter, against a collector in this test.
/// </summary>
public sealed class OtlpTests : IDisposable
{
    private const string Endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT", Protocol = "OTEL_EXPORTER_OTLP_PROTOCOL";
    private const string Interval = "OTEL_METRIC_EXPORT_INTERVAL";

    private readonly IWebProxy _proxy = HttpClient.DefaultProxy;

    public OtlpTests() => HttpClient.DefaultProxy = new WebProxy();     // a proxy could not reach localhost

    public void Dispose()
    {
        Environment.SetEnvironmentVariable(Endpoint, null);
        Environment.SetEnvironmentVariable(Protocol, null);
        Environment.SetEnvironmentVariable(Interval, null);
        HttpClient.DefaultProxy = _proxy;
    }

    [Fact]
    public async Task The_exporter_of_OpenTelemetry_sends_the_metrics_to_a_collector()
    {
        await using var collector = new Collector();
        Environment.SetEnvironmentVariable(Endpoint, collector.Address);
        Environment.SetEnvironmentVariable(Protocol, "http/protobuf");
        Environment.SetEnvironmentVariable(Interval, "100");
        await using var workers = new Workers(2);
        string[] histograms =
        ["dpwa.exchange.duration", "dpwa.update_wait.duration", "dpwa.exchange.size", "dpwa.exchange.factor", "dpwa.exchange.staleness"];

        // The last export has only five seconds, so wait for the periodic ones.
        Snippets.Otlp(() =>
        {
            workers.AverageWithPlan();
            SpinWait.SpinUntil(() => !Missing().Any() || TestContext.Current.CancellationToken.IsCancellationRequested);
        });

        Assert.Empty(Missing());

        // Names are plain text within the protobuf messages.
        IEnumerable<string> Missing() => StatusMetric.All.Select(metric => metric.Name).Concat(histograms)
            .Where(name => !collector.Received("/v1/metrics").Contains(name, StringComparison.Ordinal));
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
