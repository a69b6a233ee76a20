using System.Globalization;
using System.Net;

namespace Dpwa.Configuration;

/// <summary>An address as users type it: <c>host</c>, <c>host:port</c> or <c>[IPv6]:port</c>.</summary>
internal sealed record HostAndPort(string Host, int? Port)
{
    /// <summary>The default port of workers and relays. It is below the range that systems use for outgoing connections.</summary>
    public const int DefaultPort = 23_700;

    /// <summary>The address of whoever listens here, whatever its name.</summary>
    public WorkerAddress Anyone => Of(new("", "", DefaultPort));

    /// <summary>Returns a worker at this address. It keeps its port if this address has none.</summary>
    public WorkerAddress Of(WorkerAddress worker) => worker with { Host = Host, Port = Port ?? worker.Port };

    /// <summary>Returns the error message for an address, or null if it is valid.</summary>
    public static string? FaultOf(string text) =>
        TryParse(text) is null ? $"must have addresses such as 203.0.113.5:23700, but has {Words.Quote(text)}" : null;

    public static HostAndPort? TryParse(string text)
    {
        int colon = text.LastIndexOf(':');
        bool hasPort = colon >= 0 && (text.IndexOf(':', StringComparison.Ordinal) == colon || text[..colon].EndsWith(']'));
        string host = (hasPort ? text[..colon] : text).TrimStart('[').TrimEnd(']');
        if (TextRules.Host(host) is not null || host is "0.0.0.0" or "::")
            return null;
        if (!hasPort)
            return new(host, null);
        if (!int.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out int port))
            return null;
        return port is > 0 and <= IPEndPoint.MaxPort ? new(host, port) : null;
    }

    /// <summary>Returns true if a host means the machine on which it is used; otherwise, false.</summary>
    public static bool IsLoopback(string host) =>
        string.Equals(host, "localhost", StringComparison.OrdinalIgnoreCase)
        || (IPAddress.TryParse(host, out IPAddress? address) && IPAddress.IsLoopback(address));
}
