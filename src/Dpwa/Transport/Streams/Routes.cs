using System.Runtime.InteropServices;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>
/// What a worker tells a neighbor about forwarding. A broadcast takes at most two hops, and its receiver picks the route.
/// </summary>
/// <param name="Heard">The workers that the sender has a stream from, so that it can forward their broadcasts.</param>
/// <param name="Wanted">The workers whose broadcasts the neighbor should forward to the sender.</param>
/// <param name="UsesRelay">Whether the sender has asked the relay to forward the neighbor's broadcasts.</param>
internal sealed record Routes(ulong[] Heard, ulong[] Wanted, bool UsesRelay = false)
{
    public static Routes None { get; } = new([], []);

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static Routes? TryDecode(ReadOnlySpan<byte> bytes)
    {
        var reader = new WireReader(bytes);
        var routes = new Routes(Read(ref reader), Read(ref reader), reader.Flag());
        return reader.IsComplete ? routes : null;

        static ulong[] Read(ref WireReader reader) =>
            MemoryMarshal.Cast<byte, ulong>(reader.Take(sizeof(ulong) * (int)reader.Number(GossipMethods.MaxOneWayWorkers))).ToArray();
    }

    public byte[] Encode() =>
    [
        (byte)Heard.Length, .. MemoryMarshal.AsBytes(Heard.AsSpan()), (byte)Wanted.Length, .. MemoryMarshal.AsBytes(Wanted.AsSpan()),
        (byte)(UsesRelay ? 1 : 0),
    ];

    public bool IsSameAs(Routes? other) =>
        other?.UsesRelay == UsesRelay && Heard.AsSpan().SequenceEqual(other.Heard) && Wanted.AsSpan().SequenceEqual(other.Wanted);
}
