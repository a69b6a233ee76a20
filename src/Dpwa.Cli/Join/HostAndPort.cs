using System.CommandLine;
using System.Globalization;
using System.Net;
using Dpwa.Configuration;

namespace Dpwa.Cli.Join;

/// <summary>An address as users type it: <c>host</c>, <c>host:port</c> or <c>[IPv6]:port</c>.</summary>
internal sealed record HostAndPort(string Host, int? Port)
{
    public static Option<HostAndPort?> Option(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "HOST:PORT",
        CustomParser = result =>
        {
            HostAndPort? address = TryParse(result.Tokens[0].Value);
            if (address is null)
                result.AddError($"{name} must be a reachable host with an optional port, such as 203.0.113.5:23700.");
            return address;
        },
    };

    /// <summary>Returns a worker at this address. It keeps its port if this address has none.</summary>
    public WorkerAddress Of(WorkerAddress worker) => worker with { Host = Host, Port = Port ?? worker.Port };

    internal static HostAndPort? TryParse(string text)
    {
        int colon = text.LastIndexOf(':');
        bool hasPort = colon >= 0 && (text.IndexOf(':', StringComparison.Ordinal) == colon || text[..colon].EndsWith(']'));
        string host = (hasPort ? text[..colon] : text).TrimStart('[').TrimEnd(']');
        if (TextRules.Host(host) is not null || host is "0.0.0.0" or "::") return null;
        if (!hasPort) return new(host, null);
        return int.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out int port)
            && port is > 0 and <= IPEndPoint.MaxPort
            ? new(host, port)
            : null;
    }
}
