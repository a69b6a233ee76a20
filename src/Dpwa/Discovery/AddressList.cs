using System.Net;
using Dpwa.Configuration;
using Dpwa.Transport.Wire;

namespace Dpwa.Discovery;

/// <summary>Encodes and decodes the addresses that a worker tells its peers.</summary>
internal static class AddressList
{
    /// <summary>The longest address has about 270 bytes. The rest is room for the fields of later versions.</summary>
    private const int MaxBytesPerWorker = 1024;

    public static int MaxBytes(int workers) => workers * MaxBytesPerWorker;

    /// <summary>Returns the list of the workers whose address is known.</summary>
    public static byte[] Encode(IEnumerable<WorkerAddress> addresses)
    {
        IEnumerable<Schema.WorkerAddress> known =
            from worker in addresses
            where worker is { HasAddress: true, Port: > 0 }
            select new Schema.WorkerAddress { Name = worker.Name, Host = worker.Host, Port = worker.Port };
        return Protobuf.Encode(new Schema.AddressList { Workers = { known } });
    }

    /// <summary>
    /// Parses an untrusted list. Returns null if an address is invalid, repeats a worker, or has a name other than w1 to wN.
    /// </summary>
    public static IReadOnlyList<WorkerAddress>? TryDecode(ReadOnlySpan<byte> bytes, int workers) =>
        Protobuf.TryDecode(bytes, Schema.AddressList.Parser, list => From(list, workers));

    /// <summary>Does the same for a list that was stored as text.</summary>
    public static IReadOnlyList<WorkerAddress>? TryDecodeBase64(string text, int workers) =>
        Protobuf.TryDecodeBase64(text, Schema.AddressList.Parser, list => From(list, workers));

    private static List<WorkerAddress> From(Schema.AddressList list, int workers)
    {
        HashSet<string> names = [];
        List<WorkerAddress> addresses = [];
        foreach (Schema.WorkerAddress worker in list.Workers)
        {
            Untrusted.Require(WorkerNames.IndexOf(worker.Name, workers) is not null);
            Untrusted.Require(names.Add(worker.Name));
            Untrusted.Require(TextRules.Host(worker.Host) is null && worker.Port is > 0 and <= IPEndPoint.MaxPort);
            addresses.Add(new WorkerAddress(worker.Name, worker.Host, worker.Port));
        }

        return addresses;
    }
}
