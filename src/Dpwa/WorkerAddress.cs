namespace Dpwa;

/// <summary>The name and network address of a worker.</summary>
/// <param name="Name">The unique name.</param>
/// <param name="Host">The host name or address at which peers reach the worker.</param>
/// <param name="Port">
/// The TCP port. With 0, the worker listens on any free port: read it from <see cref="DpwaConnection.ListenEndPoint"/> and
/// pass it to the peers' <see cref="DpwaConnection.AddPeer"/>.
/// </param>
public sealed record WorkerAddress(string Name, string Host, int Port)
{
    /// <summary>The name that <c>dpwa check</c> and other tools use when they query workers. No worker may have it.</summary>
    internal const string Operator = "operator";

    /// <summary>
    /// The local address to listen on, such as <c>0.0.0.0</c> or <c>::</c> for all interfaces. The default is null, which
    /// uses <see cref="Host"/>.
    /// </summary>
    public string? Listen { get; init; }

    /// <summary>
    /// The local port to listen on if <see cref="Port"/> is mapped to it, for example by a container or a router. The
    /// default is null, which uses <see cref="Port"/>.
    /// </summary>
    public int? ListenPort { get; init; }

    /// <summary>
    /// The location of this entry in the configuration file, such as <c>dpwa.yaml:3:7</c>, or null if it was created in
    /// code.
    /// </summary>
    public string? Source { get; init; }

    /// <summary>Returns <c>name at host:port</c>.</summary>
    public override string ToString()
    {
        if (!HasAddress)
            return Name;
        return Name is "" ? Address : $"{Name} at {Address}";
    }

    /// <summary>false for a worker whose address this one must still learn from its peers; otherwise, true.</summary>
    internal bool HasAddress => Host is not "";

    /// <summary><c>host:port</c>, with an IPv6 address in brackets; empty if it is not known.</summary>
    internal string Address
    {
        get
        {
            if (!HasAddress)
                return "";
            bool isIPv6 = Host.Contains(':', StringComparison.Ordinal);
            return isIPv6 ? $"[{Host}]:{Port}" : $"{Host}:{Port}";
        }
    }

    /// <summary>Returns true if the names and all addresses are equal; otherwise, false. <see cref="Source"/> is ignored.</summary>
    public bool Equals(WorkerAddress? other) =>
        other is not null && (Name, Host, Port, Listen, ListenPort) == (other.Name, other.Host, other.Port, other.Listen, other.ListenPort);

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Name, Host, Port, Listen, ListenPort);
}
