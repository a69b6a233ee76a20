using System.Net;
using System.Text.RegularExpressions;
using Dpwa.Cli.Relaying;
using Dpwa.Cli.Tests.Join;
using Dpwa.Ranks;
using Dpwa.Relays.Service;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Relaying;

/// <summary>Reads the health and the metrics of a simulated relay over real HTTP.</summary>
public sealed partial class MetricsServerTests : VirtualRunTest, IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly HttpClient _http = new(new SocketsHttpHandler { UseProxy = false });

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    public void Dispose()
    {
        _http.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public async Task The_health_fails_until_a_failed_save_has_succeeded()
    {
        RelayHost relay = StartRelay(new RelayFolder(_folder.Location, Options.Cluster));
        _folder.Write("a", "A file in place of the run's folder stands for a full disk.");
        VirtualMachine machine = Machine(1, "a");
        RankOf(Join(machine));
        _ = Start(() => machine.LeaseKeeper.ReportEndAsync(RankAction.Complete, machine.Messages.Add, default));
        Cluster.Run(AWhile);
        await using MetricsServer server = await ServeAsync(relay);

        using HttpResponseMessage failing = await _http.GetAsync($"{server.Url}/healthz", Cancel);
        Assert.Equal(HttpStatusCode.ServiceUnavailable, failing.StatusCode);
        Assert.Contains("the run 'a'", await failing.Content.ReadAsStringAsync(Cancel));
        Assert.Contains("dpwa_relay_healthy 0", await MetricsAsync(server));

        File.Delete(_folder["a"]);
        relay.CloseIdle();
        Assert.Equal("ok\n", await _http.GetStringAsync($"{server.Url}/healthz", Cancel));
    }

    [Fact]
    public async Task The_metrics_list_live_and_kept_runs_and_open_none()
    {
        var files = new RelayFolder(_folder.Location, Options.Cluster);
        Directory.CreateDirectory(_folder["kept"]);
        File.WriteAllBytes(files.ModelOf("kept").Newest, new byte[5]);
        RelayHost relay = StartRelay(files);
        RankOf(Join(Machine(1, "live")));
        Cluster.Run(AWhile);
        await using MetricsServer server = await ServeAsync(relay);

        string[] metrics = await MetricsAsync(server);

        Assert.Contains("""dpwa_relay_run_state{dpwa_run="live",state="training"} 1""", metrics);
        Assert.Contains("""dpwa_relay_run_size_bytes{dpwa_run="kept"} 5""", metrics);
        Assert.Contains("dpwa_relay_connections 1", metrics);
        Assert.Equal("live", Assert.Single(relay.Runs).Name);
    }

    [Fact]
    public async Task The_guide_lists_each_metric()
    {
        await using MetricsServer server = await ServeAsync(StartRelay());

        string[] metrics = await MetricsAsync(server);

        IEnumerable<string> served = metrics.Where(line => line.Contains("# TYPE")).Select(line => line.Split(' ')[2]);
        IEnumerable<string> listed = Row().Matches(Repository.Read("docs/guides/monitoring.md")).Select(row => row.Groups[1].Value);
        Assert.Equal(listed.Order(), served.Order());
    }

    [Fact]
    public async Task A_page_of_another_site_cannot_read_the_metrics_on_the_loopback()
    {
        await using MetricsServer server = await ServeAsync(StartRelay());
        _http.DefaultRequestHeaders.Host = "evil.example";

        using HttpResponseMessage response = await _http.GetAsync($"{server.Url}/metrics", Cancel);

        Assert.Equal(HttpStatusCode.MisdirectedRequest, response.StatusCode);
    }

    private static async Task<MetricsServer> ServeAsync(RelayHost relay) =>
        (await MetricsServer.StartAsync(relay, new IPEndPoint(IPAddress.Loopback, 0), Cancel))!;

    [GeneratedRegex(@"^\| `(dpwa_relay_\w+)`", RegexOptions.Multiline)]
    private static partial Regex Row();

    private async Task<string[]> MetricsAsync(MetricsServer server) =>
        (await _http.GetStringAsync($"{server.Url}/metrics", Cancel)).Split('\n');
}
