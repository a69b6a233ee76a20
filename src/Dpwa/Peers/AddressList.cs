using System.Globalization;
using System.Text;
using Dpwa.Configuration;
using Dpwa.Launchers;

namespace Dpwa.Peers;

/// <summary>The addresses that a worker tells its peers, as text with a line <c>NAME HOST PORT</c> for each worker.</summary>
internal static class AddressList
{
    private const int MaxLine = 5 + 255 + 5 + 3;

    public static int MaxBytes(int workers) => workers * MaxLine;

    /// <summary>Returns the list of the workers whose address is known.</summary>
    public static byte[] Encode(IEnumerable<WorkerAddress> nodes) => Encoding.UTF8.GetBytes(string.Concat(
        from node in nodes
        where node is { HasAddress: true, Port: > 0 }
        select string.Create(CultureInfo.InvariantCulture, $"{node.Name} {node.Host} {node.Port}\n")));

    /// <summary>Reads an untrusted list. Returns null if a line is invalid, repeats a worker, or names one without a place.</summary>
    public static IReadOnlyList<WorkerAddress>? TryDecode(ReadOnlySpan<byte> bytes, int workers)
    {
        var nodes = new Dictionary<string, WorkerAddress>(StringComparer.Ordinal);
        foreach (string line in Encoding.UTF8.GetString(bytes).Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            WorkerAddress? node = IMemberList.Parse(line.Split(' '));
            if (node is null || Places.IndexOf(node.Name, workers) is null || !nodes.TryAdd(node.Name, node))
                return null;
        }

        return [.. nodes.Values];
    }
}
