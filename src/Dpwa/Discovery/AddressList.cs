using System.Globalization;
using System.Text;
using Dpwa.Configuration;

namespace Dpwa.Discovery;

/// <summary>The addresses that a worker tells its peers, as text with a line <c>NAME HOST PORT</c> for each worker.</summary>
internal static class AddressList
{
    private const int MaxLine = 5 + 255 + 5 + 3;

    public static int MaxBytes(int workers) => workers * MaxLine;

    /// <summary>Returns the list of the workers whose address is known.</summary>
    public static byte[] Encode(IEnumerable<WorkerAddress> addresses) => Encoding.UTF8.GetBytes(string.Concat(
        from worker in addresses
        where worker is { HasAddress: true, Port: > 0 }
        select string.Create(CultureInfo.InvariantCulture, $"{worker.Name} {worker.Host} {worker.Port}\n")));

    /// <summary>
    /// Parses an untrusted list. Returns null if a line is invalid, repeats a worker, or has a name other than w1 to wN.
    /// </summary>
    public static IReadOnlyList<WorkerAddress>? TryDecode(ReadOnlySpan<byte> bytes, int workers)
    {
        var addresses = new Dictionary<string, WorkerAddress>(StringComparer.Ordinal);
        foreach (string line in Encoding.UTF8.GetString(bytes).Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            WorkerAddress? worker = IDiscovery.Parse(line.Split(' '));
            if (worker is null || WorkerNames.IndexOf(worker.Name, workers) is null)
                return null;
            if (!addresses.TryAdd(worker.Name, worker))
                return null;
        }

        return [.. addresses.Values];
    }
}
