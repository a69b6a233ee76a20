using System.Net;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using Dpwa.Cli.Watch;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;

namespace Dpwa.Cli.Dashboard;

/// <summary>Serves the dashboard's page and its live data. It listens until it is disposed.</summary>
/// <remarks>
/// <c>dpwa dashboard</c> runs <see cref="WatchAsync"/>, which is the only writer: it stores each update and publishes it to
/// the open pages. Requests are served concurrently, after passing the <see cref="RequestGuard"/>. They read the history
/// through database connections of their own, and the metrics from the latest update.
/// </remarks>
internal sealed class DashboardServer : IAsyncDisposable
{
    /// <summary>The number of points in a history, unless the request asks for another number.</summary>
    private const int DefaultPoints = 600;

    private const int MaxConnections = 256;

    private readonly WebApplication _app;
    private readonly DashboardOptions _options;
    private readonly HistoryStore _store;
    private readonly LiveFeed _feed = new();
    private ClusterView? _latestView;

    private DashboardServer(DashboardOptions options)
    {
        _options = options;
        _store = HistoryStore.Open(options.Data);
        _app = WebServer.Create(options.EndPoint, MaxConnections);
        _app.Use(new RequestGuard(options).Check);
        _app.Use(ReportStorageErrors);
        _app.UseRouting();
        Map(_app, _app.Lifetime.ApplicationStopping);
    }

    /// <summary>The address to open, including the token if there is one.</summary>
    public Uri Address
    {
        get
        {
            var bound = new Uri(_app.Urls.First());
            // 0.0.0.0 and :: cannot be opened in a browser, so use the name of this machine.
            bool isWildcard = _options.Listen.Equals(IPAddress.Any) || _options.Listen.Equals(IPAddress.IPv6Any);
            string host = isWildcard ? Environment.MachineName : bound.Host;
            if (_options.Names is [var name, ..]) host = name;
            return new UriBuilder(bound) { Host = host, Query = _options.Token is null ? "" : $"token={_options.Token}" }.Uri;
        }
    }

    /// <summary>Opens the file for runs and starts to listen.</summary>
    /// <exception cref="LaunchException">The file or the port cannot be used.</exception>
    public static async Task<DashboardServer> StartAsync(DashboardOptions options, CancellationToken ct = default)
    {
        if (!options.IsLocal) options = options with { Token = RandomNumberGenerator.GetHexString(32, lowercase: true) };
        var server = new DashboardServer(options);
        try
        {
            await server._app.ListenAsync(options.EndPoint, "--port", ct);
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    /// <summary>Shows and stores the state of the workers after each update.</summary>
    public async Task WatchAsync(IAsyncEnumerable<ClusterView> views, CancellationToken ct)
    {
        var recorder = new HistoryRecorder(_store, _options.Title, _options.Workers);
        try
        {
            await foreach (ClusterView view in views.WithCancellation(ct))
            {
                Volatile.Write(ref _latestView, view);
                _feed.Publish(recorder.Add(view));
            }
        }
        catch (OperationCanceledException) when (ct.IsCancellationRequested)
        {
            // The caller has stopped it.
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _app.DisposeAsync();
        _store.Dispose();
    }

    private void Map(IEndpointRouteBuilder app, CancellationToken stopping)
    {
        var runs = new HistoryReader(_options.Data);
        Get("/api/cluster", _ => Results.Json(Cluster(runs), JsonTypes.Default.JsonObject));
        Get("/api/runs/{run:long}", request => History(runs, request));
        Get("/api/live", _ => TypedResults.ServerSentEvents(_feed.ListenAsync(stopping)));
        app.MapGet("/metrics", context =>
        {
            context.Response.ContentType = ClusterMetrics.ContentType;
            return ClusterMetrics.WriteAsync(Volatile.Read(ref _latestView), context.Response.Body, context.RequestAborted);
        });
        Get("/{**path}", request => PageFile.All.TryGetValue(request.RouteValues["path"] as string ?? "index.html", out PageFile? file)
            ? Results.Bytes(file.Content, file.Type, entityTag: new(file.Tag))
            : NotFound("Page not found."));

        // ASP.NET would bind other parameters by reflection, which does not work if the command is compiled ahead of time.
        void Get(string pattern, Func<HttpRequest, IResult> answer) =>
            app.MapGet(pattern, context => answer(context.Request).ExecuteAsync(context));
    }

    private JsonObject Cluster(HistoryReader runs) => new()
    {
        ["title"] = _options.Title,
        ["workers"] = Json.Array(_options.Workers),
        ["interval"] = _options.Interval,
        ["runs"] = Json.Of(runs.Runs(), JsonTypes.Default.Runs),
    };

    private static IResult History(HistoryReader runs, HttpRequest request)
    {
        long run = long.Parse((string)request.RouteValues["run"]!);
        int points = DefaultPoints;
        if ((string?)request.Query["points"] is { } asked && !int.TryParse(asked, out points))
            return Results.BadRequest();
        RecordedRun? history = runs.History(run, Math.Clamp(points, 1, HistoryStore.MaxPoints));
        return history is null ? NotFound($"There is no run {run}.") : Results.Json(history, JsonTypes.Default.RecordedRun);
    }

    private static IResult NotFound(string text) => Results.Text($"{text}\n", statusCode: StatusCodes.Status404NotFound);

    /// <summary>Shows the reason if the file with the runs cannot be read.</summary>
    private static async Task ReportStorageErrors(HttpContext context, RequestDelegate next)
    {
        try
        {
            await next(context);
        }
        catch (LaunchException e) when (!context.Response.HasStarted)
        {
            context.Response.StatusCode = StatusCodes.Status500InternalServerError;
            await context.Response.WriteAsync($"{e.Message}\n");
        }
    }
}

internal sealed record DashboardOptions
{
    public const int DefaultPort = 8047;

    // The path of the configuration, the names of its workers, and the file that stores runs.
    public required string Title { get; init; }
    public required IReadOnlyList<string> Workers { get; init; }
    public required string Data { get; init; }

    // Port 0 picks a free one. Names are additional host names under which browsers may open the page.
    public IPAddress Listen { get; init; } = IPAddress.Loopback;
    public int Port { get; init; } = DefaultPort;
    public IReadOnlyList<string> Names { get; init; } = [];

    /// <summary>The token that browsers need; null if only this machine can connect.</summary>
    public string? Token { get; init; }

    /// <summary>The seconds between two updates.</summary>
    public double Interval { get; init; } = 1;

    public IPEndPoint EndPoint => new(Listen, Port);

    public bool IsLocal => IPAddress.IsLoopback(Listen);
}
