using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using System.Threading.Channels;
using Dpwa.Cli;
using Dpwa.Cli.Dashboard;
using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Monitoring.Tests.Dashboard;

public sealed class ServerTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly HttpClient _client = new(new SocketsHttpHandler { AllowAutoRedirect = false, UseCookies = false, UseProxy = false });

    private static CancellationToken Ct => TestContext.Current.CancellationToken;

    public void Dispose()
    {
        _client.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public async Task The_page_forbids_external_resources_and_is_cached()
    {
        await using DashboardServer server = await Start();
        using HttpResponseMessage page = await Ask(server);
        string policy = Assert.Single(page.Headers.GetValues("Content-Security-Policy"));
        Assert.StartsWith("default-src 'none'; script-src 'self';", policy, StringComparison.Ordinal);
        Assert.DoesNotContain("unsafe", policy, StringComparison.Ordinal);
        Assert.DoesNotContain("http", await page.Content.ReadAsStringAsync(Ct), StringComparison.Ordinal);
        Assert.Equal(
            HttpStatusCode.NotModified, (await Ask(server, request => request.Headers.IfNoneMatch.Add(page.Headers.ETag!))).StatusCode);
        Assert.Equal("text/javascript; charset=utf-8", (await Ask(server, path: "js/main.js")).Content.Headers.ContentType!.ToString());
        Assert.Equal(HttpStatusCode.NotFound, (await Ask(server, path: "js/../../secret")).StatusCode);
        Assert.Equal(HttpStatusCode.NotFound, (await Ask(server, path: "api/runs/7")).StatusCode);
    }

    [Theory]
    [InlineData("Host", "evil.example", HttpStatusCode.MisdirectedRequest)]
    [InlineData("Host", "10.0.0.1", HttpStatusCode.MisdirectedRequest)]
    [InlineData("Host", "localhost:9999", HttpStatusCode.OK)]
    [InlineData("Host", "[::1]", HttpStatusCode.OK)]
    [InlineData("Host", "tunnel.example", HttpStatusCode.OK)]
    [InlineData("Origin", "http://evil.example", HttpStatusCode.Forbidden)]
    [InlineData("Origin", "null", HttpStatusCode.Forbidden)]
    [InlineData("Sec-Fetch-Site", "cross-site", HttpStatusCode.Forbidden)]
    [InlineData("Sec-Fetch-Site", "same-origin", HttpStatusCode.OK)]
    public async Task Cross_site_requests_are_rejected(string header, string value, HttpStatusCode expected)
    {
        await using DashboardServer server = await Start(options => options with { Names = ["tunnel.example"] });
        Uri here = new UriBuilder("http", "127.0.0.1", server.Address.Port, "api/cluster").Uri;
        Assert.Equal(expected, (await Ask(server, request => request.Headers.Add(header, value), here)).StatusCode);
        Assert.Equal(HttpStatusCode.MethodNotAllowed, (await Ask(server, request => request.Method = HttpMethod.Delete, here)).StatusCode);
    }

    [Fact]
    public async Task Other_machines_need_a_token()
    {
        await using DashboardServer server = await Start(options => options with { Listen = IPAddress.Any });
        Uri here = new UriBuilder("http", "127.0.0.1", server.Address.Port).Uri;
        string token = server.Address.Query["?token=".Length..];
        Assert.True(token.Length >= 32);
        foreach (string path in (string[])["", "?token=wrong", "api/live"])
            Assert.Equal(HttpStatusCode.Unauthorized, (await Ask(server, address: new(here, path))).StatusCode);
        using HttpResponseMessage admitted = await Ask(server, address: new(here, $"?token={token}"));
        Assert.Equal((HttpStatusCode.SeeOther, "/"), (admitted.StatusCode, admitted.Headers.Location!.OriginalString));
        string cookie = Assert.Single(admitted.Headers.GetValues("Set-Cookie"));
        Assert.Contains("httponly", cookie, StringComparison.OrdinalIgnoreCase);
        Assert.Contains("samesite=lax", cookie, StringComparison.OrdinalIgnoreCase);
        Assert.Equal(
            HttpStatusCode.OK, (await Ask(server, request => request.Headers.Add("Cookie", cookie.Split(';')[0]), here)).StatusCode);
        // A client that already has the cookie is redirected to the address without the token too.
        Assert.Equal(
            HttpStatusCode.SeeOther,
            (await Ask(server, request => request.Headers.Add("Cookie", cookie.Split(';')[0]), new(here, $"?token={token}"))).StatusCode);
        Assert.Equal(
            HttpStatusCode.OK,
            (await Ask(server, request => request.Headers.Authorization = new("Bearer", token), new(here, "api/cluster"))).StatusCode);
    }

    [Fact]
    public async Task A_page_gets_the_last_update_and_each_new_one_and_finds_them_in_the_stored_run()
    {
        await using DashboardServer server = await Start();
        var views = Channel.CreateUnbounded<ClusterView>();
        Task watching = server.WatchAsync(views.Reader.ReadAllAsync(Ct), Ct);
        views.Writer.TryWrite(View(0));
        using var listening = new StreamReader(await _client.GetStreamAsync(new Uri(server.Address, "api/live"), Ct));
        var ids = new List<long>();
        for (int s = 0; s < 3; s++)
        {
            if (s > 0) views.Writer.TryWrite(View(s));
            using var update = JsonDocument.Parse((await listening.ReadLineAsync(Ct))!["data: ".Length..]);
            ids.Add(long.Parse((await listening.ReadLineAsync(Ct))!["id: ".Length..], CultureInfo.InvariantCulture));
            Assert.Equal(
                (s, "running"),
                (
                    update.RootElement.GetProperty("t").GetInt32(),
                    update.RootElement.GetProperty("workers")[0].GetProperty("state").GetString()));
            await listening.ReadLineAsync(Ct);
        }

        Assert.Equal([ids[0], ids[0] + 1, ids[0] + 2], ids);
        views.Writer.Complete();
        await watching;
        using var stored = JsonDocument.Parse(await _client.GetStringAsync(new Uri(server.Address, "api/runs/1?points=100"), Ct));
        Assert.Equal(
            (3, "w1"),
            (
                stored.RootElement.GetProperty("times").GetArrayLength(),
                stored.RootElement.GetProperty("workers")[0].GetProperty("name").GetString()));

        static ClusterView View(int s) => Views.At(s, Views.Running("w1", step: s), Views.Running("w2"));
    }

    [Fact]
    public async Task A_stalled_browser_does_not_block_others()
    {
        await using DashboardServer server = await Start();
        using var deaf = new TcpClient { ReceiveBufferSize = 1024 };
        await deaf.ConnectAsync(IPAddress.Loopback, server.Address.Port, Ct);
        await deaf.GetStream().WriteAsync("GET /api/live HTTP/1.1\r\nHost: localhost\r\n\r\n"u8.ToArray(), Ct);
        // Far more than the buffers of the sockets hold.
        string told = new string('x', 100_000);
        await server.WatchAsync(
            Enumerable
                .Range(0, 200)
                .Select(s => Views.At(s, s % 2 == 0 ? Views.Running("w1") : Views.Silent("w1", told), Views.Running("w2")))
                .ToAsyncEnumerable(),
            Ct);
    }

    [Fact]
    public async Task Prometheus_gets_the_last_update()
    {
        await using DashboardServer server = await Start();
        Assert.Equal("", await _client.GetStringAsync(new Uri(server.Address, "metrics"), Ct));
        await server.WatchAsync(
            new[]
            {
                Views.At(0, Views.Running("w1", step: 7), Views.Running("w2")),
                Views.At(1, Views.Running("w1", step: 8), Views.Silent("w2")),
            }.ToAsyncEnumerable(),
            Ct);
        using HttpResponseMessage answer = await Ask(server, path: "metrics");
        Assert.Equal("text/plain; version=0.0.4; charset=utf-8", answer.Content.Headers.ContentType!.ToString());
        Assert.Contains("dpwa_steps_total{dpwa_worker=\"w1\"} 8\n", await answer.Content.ReadAsStringAsync(Ct), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_missing_file_and_a_used_port_are_explained()
    {
        await using DashboardServer server = await Start();
        LaunchException error = await Assert.ThrowsAsync<LaunchException>(() =>
            Start(options => options with { Port = server.Address.Port, Data = _folder["other.db"] }));
        Assert.Contains("--port", error.Message, StringComparison.Ordinal);
        foreach (string file in Directory.GetFiles(_folder.Location)) File.Delete(file);
        using HttpResponseMessage answer = await Ask(server, path: "api/cluster");
        Assert.Equal(HttpStatusCode.InternalServerError, answer.StatusCode);
        Assert.Contains(
            "There are no stored runs", await answer.Content.ReadAsStringAsync(Ct), StringComparison.Ordinal);
    }

    [Fact]
    public void The_chart_library_is_the_one_of_the_lock_file_and_has_its_licenses()
    {
        const string dashboard = "src/Dpwa.Cli/Dashboard";
        string lockFile = Repository.Read($"{dashboard}/package-lock.json");
        Assert.DoesNotContain("\"resolved\"", lockFile, StringComparison.Ordinal);
        using var parsed = JsonDocument.Parse(lockFile);
        string? version = parsed.RootElement.GetProperty("packages").GetProperty("node_modules/echarts").GetProperty("version").GetString();
        Assert.Contains($"\"{version}\"", Repository.Read($"{dashboard}/wwwroot/vendor/echarts.js"), StringComparison.Ordinal);
        Assert.Contains("Apache License", Repository.Read($"{dashboard}/wwwroot/vendor/echarts.LICENSE"), StringComparison.Ordinal);
        Assert.Contains("BSD 3-Clause", Repository.Read($"{dashboard}/wwwroot/vendor/zrender.LICENSE"), StringComparison.Ordinal);
    }

    private Task<DashboardServer> Start(Func<DashboardOptions, DashboardOptions>? change = null)
    {
        var options = new DashboardOptions { Title = "dpwa.yaml", Workers = ["w1", "w2"], Data = _folder["runs.db"], Port = 0 };
        return DashboardServer.StartAsync(change?.Invoke(options) ?? options, Ct);
    }

    private async Task<HttpResponseMessage> Ask(
        DashboardServer server, Action<HttpRequestMessage>? change = null, Uri? address = null, string path = "")
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, address ?? new Uri(server.Address, path));
        change?.Invoke(request);
        return await _client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, Ct);
    }
}
