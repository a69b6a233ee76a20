using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Dpwa.Cli.Dashboard;

/// <summary>Sets up the read-only HTTP servers of the dashboard and of the relay's metrics.</summary>
internal static class WebServer
{
    public static WebApplication Create(IPEndPoint address, int maxConnections)
    {
        // Do not use environment variables or files of this folder, which are meant for other programs.
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.Limits.MaxRequestBodySize = 0;
            kestrel.Limits.MaxConcurrentConnections = maxConnections;
            kestrel.Listen(address);
        });
        builder.Services.AddRoutingCore();
        builder.Services.Configure<HostOptions>(host => host.ShutdownTimeout = TimeSpan.FromSeconds(1));
        return builder.Build();
    }

    /// <summary>Starts to listen.</summary>
    /// <param name="option">The option with which the user chooses another port.</param>
    /// <exception cref="LaunchException">The address cannot be used.</exception>
    public static async Task ListenAsync(this WebApplication app, IPEndPoint address, string option, CancellationToken ct)
    {
        try
        {
            await app.StartAsync(ct);
        }
        catch (Exception e) when (e is IOException or SocketException or UnauthorizedAccessException)
        {
            string why = (e.InnerException ?? e).Message.TrimEnd('.');
            throw new LaunchException(
                $"Cannot listen on {address.Address}, port {address.Port}: {why}. Choose another port with {option}.", e);
        }
    }
}
