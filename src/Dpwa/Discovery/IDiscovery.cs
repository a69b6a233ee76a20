using System.Globalization;
using System.Net;
using Dpwa.Configuration;

namespace Dpwa.Discovery;

/// <summary>A source of the current list of workers, for discovery.</summary>
internal interface IDiscovery
{
    /// <summary>Reads the list, without the thread pool.</summary>
    /// <exception cref="IOException">The list cannot be read or is invalid.</exception>
    Task<IReadOnlyList<WorkerAddress>> ReadAsync(CancellationToken ct);

    /// <summary>
    /// Publishes a worker's address. Called periodically, so that workers whose machine has failed can be detected.
    /// </summary>
    /// <returns>A problem for the user, or null.</returns>
    string? Join(WorkerAddress self) => null;

    /// <summary>Removes a worker that is shutting down.</summary>
    void Leave(WorkerAddress self)
    {
    }

    public static IDiscovery Of(DiscoveryOptions options) => options switch
    {
        // The program may move to another folder later.
        { Folder: { } folder } => new FolderDiscovery(Path.GetFullPath(folder)),
        _ => new DnsDiscovery(options.Dns!, options.Port),
    };

    /// <summary>Returns the worker with this name, host and port, or null if one of them is invalid.</summary>
    static WorkerAddress? Parse(string[] parts)
    {
        if (parts is not [var name, var host, var digits])
            return null;
        if (TextRules.Name(name) is not null || TextRules.Host(host) is not null)
            return null;
        if (!int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int port))
            return null;
        return port is > 0 and <= IPEndPoint.MaxPort ? new(name, host, port) : null;
    }
}
