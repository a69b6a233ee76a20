using System.Net;
using System.Net.Http.Headers;
using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.Http;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Decides which requests are answered. Requests for unknown host names are rejected, because another site could make
/// its own name resolve to this machine. So are requests from pages of other sites. If other machines can connect, a
/// token is required: in the printed address, in the cookie that this address sets, or in an <c>Authorization:
/// Bearer</c> header.
/// </summary>
internal sealed class RequestGuard(DashboardOptions options)
{
    private const string Policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
        + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

    private readonly byte[]? _tokenHash = options.Token is null ? null : SHA256.HashData(Encoding.UTF8.GetBytes(options.Token));

    private readonly HashSet<string> _allowedNames = new(
        [.. options.Names, "localhost", .. options.IsLocal ? (string[])[] : [Environment.MachineName, Dns.GetHostName()]],
        StringComparer.OrdinalIgnoreCase);

    public async Task Check(HttpContext context, RequestDelegate next)
    {
        IHeaderDictionary headers = context.Response.Headers;
        headers.ContentSecurityPolicy = Policy;
        headers.XContentTypeOptions = "nosniff";
        headers["Referrer-Policy"] = "no-referrer";
        headers["Cross-Origin-Opener-Policy"] = "same-origin";
        headers["Cross-Origin-Resource-Policy"] = "same-origin";
        headers["Permissions-Policy"] = "camera=(), geolocation=(), microphone=()";
        headers.CacheControl = "no-cache";
        if (FindRejection(context) is { } refusal)
        {
            context.Response.StatusCode = refusal.Status;
            context.Response.ContentType = "text/plain; charset=utf-8";
            await context.Response.WriteAsync($"{refusal.Text}\n");
        }
        else if (_tokenHash is not null && context.Request.Query.ContainsKey("token"))
        {
            Admit(context);
        }
        else
        {
            await next(context);
        }
    }

    private (int Status, string Text)? FindRejection(HttpContext context)
    {
        HttpRequest request = context.Request;
        string host = request.Host.Host;
        if (!IsAllowedHost(request.Host))
        {
            return (
                StatusCodes.Status421MisdirectedRequest,
                $"Unknown host name '{host}'. Open the URL that 'dpwa dashboard' printed, or start it with --name {host}.");
        }

        if (IsCrossSite(request)) return (StatusCodes.Status403Forbidden, "Requests from other sites are not allowed.");
        if (!HttpMethods.IsGet(request.Method)) return (StatusCodes.Status405MethodNotAllowed, "This page is read-only.");
        string?[] tokens = [request.Query["token"], request.Cookies[CookieName(context)], Bearer(request)];
        if (_tokenHash is null || tokens.Any(IsValidToken)) return null;
        return (
            StatusCodes.Status401Unauthorized,
            "An access token is required. Open the URL that 'dpwa dashboard' printed at startup, which includes the token.");
    }

    /// <summary>
    /// Sets a cookie if the address contains the token, and redirects to the address without it, so that the token does
    /// not stay in the browser's history.
    /// </summary>
    private void Admit(HttpContext context)
    {
        // Lax, because browsers would not send a strict cookie after the redirect if the link was on another site, such as
        // a chat.
        var cookie = new CookieOptions { HttpOnly = true, SameSite = SameSiteMode.Lax, Path = "/", MaxAge = TimeSpan.FromDays(30) };
        if (IsValidToken(context.Request.Query["token"])) context.Response.Cookies.Append(CookieName(context), options.Token!, cookie);
        context.Response.StatusCode = StatusCodes.Status303SeeOther;
        context.Response.Headers.Location = "/";
    }

    // Cookies do not depend on the port, so put it into the name.
    private static string CookieName(HttpContext context) => $"dpwa-{context.Connection.LocalPort}";

    private static string? Bearer(HttpRequest request)
    {
        _ = AuthenticationHeaderValue.TryParse(request.Headers.Authorization, out AuthenticationHeaderValue? header);
        return header?.Scheme == "Bearer" ? header.Parameter : null;
    }

    private bool IsValidToken(string? token) =>
        token is not null && CryptographicOperations.FixedTimeEquals(SHA256.HashData(Encoding.UTF8.GetBytes(token)), _tokenHash);

    // An IP address cannot be the name of another site. The port is not checked, because it may be that of a tunnel.
    private bool IsAllowedHost(HostString host)
    {
        if (!host.HasValue) return false;
        if (!IPAddress.TryParse(host.Host.Trim('[', ']'), out IPAddress? address)) return _allowedNames.Contains(host.Host);
        return !options.IsLocal || IPAddress.IsLoopback(address);
    }

    private static bool IsCrossSite(HttpRequest request)
    {
        string origin = request.Headers.Origin.ToString();
        if (origin.Length > 0) return !origin.Equals($"{request.Scheme}://{request.Host.Value}", StringComparison.OrdinalIgnoreCase);

        // Links to the page from other sites are fine, but not images or scripts.
        return request.Headers["Sec-Fetch-Site"] == "cross-site" && request.Headers["Sec-Fetch-Mode"] != "navigate";
    }
}
