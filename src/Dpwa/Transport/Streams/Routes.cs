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
    public static Routes? TryDecode(ReadOnlySpan<byte> bytes) => Protobuf.TryDecode(bytes, Schema.Routes.Parser, From);

    public byte[] Encode() => Protobuf.Encode(new Schema.Routes { Heard = { Heard }, Wanted = { Wanted }, UsesRelay = UsesRelay });

    public bool IsSameAs(Routes? other) =>
        other?.UsesRelay == UsesRelay && Heard.AsSpan().SequenceEqual(other.Heard) && Wanted.AsSpan().SequenceEqual(other.Wanted);

    private static Routes From(Schema.Routes fields)
    {
        Untrusted.Require(Math.Max(fields.Heard.Count, fields.Wanted.Count) <= GossipMethods.MaxOneWayWorkers);
        return new Routes([.. fields.Heard], [.. fields.Wanted], fields.UsesRelay);
    }
}
