using System.CommandLine;
using System.Net;
using Dpwa.Cli.Dashboard;
using Dpwa.Relays.Service;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Dpwa.Cli.Relaying;

/// <summary>Serves <c>/healthz</c> and <c>/metrics</c> for <c>dpwa relay --metrics</c>, until it is disposed.</summary>
internal sealed class MetricsServer : IAsyncDisposable
{
    private const string OptionName = "--metrics";
    private const int MaxConnections = 32;

    private readonly WebApplication _app;
    private readonly RelayMetrics _metrics;
    private readonly bool _isLocal;

    /// <summary>Reading the metrics waits for the disk, on the threads that also forward the traffic. So requests take turns.</summary>
    private readonly SemaphoreSlim _turn = new(1);

    private MetricsServer(RelayHost host, IPEndPoint address)
    {
        _metrics = new RelayMetrics(host);
        _isLocal = IPAddress.IsLoopback(address.Address);
        _app = WebServer.Create(address, MaxConnections);
        _app.Use(RejectOtherSitesAsync);
        _app.MapGet("/healthz", AnswerHealthAsync);
        _app.MapGet("/metrics", AnswerMetricsAsync);
    }

    /// <summary>The address, such as <c>http://127.0.0.1:9100</c>.</summary>
    public string Url => _app.Urls.First();

    public static Option<IPEndPoint?> NewOption() => new(OptionName)
    {
        Description = "Serve /healthz, and /metrics for Prometheus. HOST is an IP address of this machine. [default host: 127.0.0.1]",
        HelpName = "[HOST:]PORT",
        CustomParser = result =>
        {
            IPEndPoint? address = TryParse(result.Tokens[0].Value);
            if (address is null) result.AddError($"{OptionName} must be a port, or an IP address with a port, such as 0.0.0.0:9100.");
            return address;
        },
    };

    /// <summary>Starts to listen. Returns null without an address.</summary>
    /// <exception cref="LaunchException">The address cannot be used.</exception>
    public static async Task<MetricsServer?> StartAsync(RelayHost host, IPEndPoint? address, CancellationToken ct)
    {
        if (address is null) return null;
        var server = new MetricsServer(host, address);
        try
        {
            await server._app.ListenAsync(address, OptionName, ct);
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _app.DisposeAsync();
        _metrics.Dispose();
        _turn.Dispose();
    }

    private static IPEndPoint? TryParse(string text)
    {
        if (ushort.TryParse(text, out ushort port)) return new IPEndPoint(IPAddress.Loopback, port);
        text = text.Replace("localhost:", "127.0.0.1:", StringComparison.Ordinal);
        return IPEndPoint.TryParse(text, out IPEndPoint? address) && address.Port > 0 ? address : null;
    }

    /// <summary>A web page could otherwise read a server on the loopback, by making its own name resolve to this machine.</summary>
    private Task RejectOtherSitesAsync(HttpContext context, RequestDelegate next)
    {
        string host = context.Request.Host.Host.Trim('[', ']');
        if (!_isLocal || host is "" or "localhost" || IPAddress.TryParse(host, out _)) return next(context);
        return AnswerAsync(context, StatusCodes.Status421MisdirectedRequest, "Use localhost or an IP address as the host name.");
    }

    private Task AnswerHealthAsync(HttpContext context)
    {
        string[] problems = _metrics.FindProblems();
        if (problems is []) return AnswerAsync(context, StatusCodes.Status200OK, "ok");
        return AnswerAsync(context, StatusCodes.Status503ServiceUnavailable, string.Join('\n', problems));
    }

    private async Task AnswerMetricsAsync(HttpContext context)
    {
        // A client that reads slowly must not keep the turn.
        using var text = new MemoryStream();
        await _turn.WaitAsync(context.RequestAborted);
        try
        {
            await _metrics.WriteAsync(text, context.RequestAborted);
        }
        finally
        {
            _turn.Release();
        }

        await Results.Bytes(text.ToArray(), ClusterMetrics.ContentType).ExecuteAsync(context);
    }

    private static Task AnswerAsync(HttpContext context, int status, string text) =>
        Results.Text($"{text}\n", statusCode: status).ExecuteAsync(context);
}
