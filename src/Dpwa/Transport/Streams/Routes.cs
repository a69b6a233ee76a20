using Dpwa.Transport.Wire;
using Google.Protobuf;

namespace Dpwa.Transport.Streams;

/// <summary>
/// What a worker tells a neighbor about forwarding. A broadcast takes at most two hops, and its receiver picks the route.
/// </summary>
/// <param name="Heard">The workers that the sender has a stream from, so that it can forward their broadcasts.</param>
/// <param name="Wanted">The workers whose broadcasts the neighbor should forward to the sender.</param>
internal sealed record Routes(ulong[] Heard, ulong[] Wanted)
{
    public static Routes None { get; } = new([], []);

    /// <summary>The workers to which the sender forwards the neighbor's broadcasts.</summary>
    public ulong[] Subscribers { get; init; } = [];

    /// <summary>The sender's <see cref="IRunCheck.Header"/> if the neighbor is a relay; otherwise, empty.</summary>
    public byte[] Header { get; init; } = [];

    /// <summary>The <see cref="Header"/> of each worker in <see cref="Heard"/> if the sender is a relay; otherwise, empty.</summary>
    public byte[][] HeardHeaders { get; init; } = [];

    /// <summary>Whether a stream on which the sender forwards broadcasts <see cref="Rpc.IDuplex.IsLossy"/>.</summary>
    public bool IsLossy { get; init; }

    /// <summary>Reads untrusted bytes. Returns null if they are invalid.</summary>
    public static Routes? TryDecode(ReadOnlySpan<byte> bytes) => Protobuf.TryDecode(bytes, Schema.Routes.Parser, From);

    public byte[] Encode() => Protobuf.Encode(new Schema.Routes
    {
        Heard = { Heard },
        Wanted = { Wanted },
        Subscribers = { Subscribers },
        Header = ByteString.CopyFrom(Header),
        HeardHeaders = { HeardHeaders.Select(header => ByteString.CopyFrom(header)) },
        IsLossy = IsLossy,
    });

    public bool IsSameAs(Routes? other) =>
        other?.IsLossy == IsLossy
        && Heard.SequenceEqual(other.Heard)
        && Wanted.SequenceEqual(other.Wanted)
        && Subscribers.SequenceEqual(other.Subscribers)
        && Header.SequenceEqual(other.Header)
        && HeardHeaders.Length == other.HeardHeaders.Length
        && HeardHeaders.Zip(other.HeardHeaders).All(pair => pair.First.SequenceEqual(pair.Second));

    private static Routes From(Schema.Routes fields)
    {
        int[] lengths = [fields.Heard.Count, fields.Wanted.Count, fields.Subscribers.Count, fields.HeardHeaders.Count];
        Untrusted.Require(lengths.Max() <= GossipMethods.MaxOneWayWorkers);
        Untrusted.Require(fields.HeardHeaders.Append(fields.Header).All(header => header.Length <= byte.MaxValue));
        return new Routes([.. fields.Heard], [.. fields.Wanted])
        {
            Subscribers = [.. fields.Subscribers],
            Header = fields.Header.ToByteArray(),
            HeardHeaders = [.. fields.HeardHeaders.Select(header => header.ToByteArray())],
            IsLossy = fields.IsLossy,
        };
    }
}
