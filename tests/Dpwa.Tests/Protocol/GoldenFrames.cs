using System.Collections.Immutable;
using System.Text;
using Dpwa.Protocol;

namespace Dpwa.Tests.Protocol;

/// <summary>
/// One message of each type, with fixed fields. The bytes are in <c>tests/vectors</c>, and change only with the
/// protocol version.
/// </summary>
internal static class GoldenFrames
{
    public static readonly ParameterLayout Layout = new(
    [
        new TensorInfo("layer.weight", [2, 3], ElementType.Float32, TensorRole.Parameter),
        new TensorInfo("norm.running_var", [], ElementType.Float64, TensorRole.Statistic),
        new TensorInfo("größe", [1], ElementType.BFloat16, TensorRole.Parameter),
    ]);

    private static readonly MessageHeader Asking = new()
    {
        Cluster = MessageHeader.IdOf("demo"),
        Sender = MessageHeader.IdOf("w1"),
        Receiver = MessageHeader.IdOf("w2"),
        Incarnation = 0x0102030405060708,
        Request = 42,
        Clock = 2.5,
        Loss = 0.75,
        Weight = 1,
        Round = 3,
        Work = 5,
        InitialWeights = new(0x21222325, 0x21222325),
        Fingerprint = Layout.Fingerprint,
    };

    private static readonly MessageHeader Answering = Asking with
    {
        Sender = Asking.Receiver,
        Receiver = Asking.Sender,
        Incarnation = 0x1112131415161718,
        Clock = 4,
        Loss = 0.5,
        Round = 4,
        Work = 8,
    };

    /// <summary>The file name, header and body of each message.</summary>
    public static ImmutableArray<(string Name, MessageHeader Header, byte[] Body)> All { get; } =
    [
        ("fetch", Asking with { Type = MessageType.Fetch }, []),
        (
            "fetch-newer",
            Asking with
            {
                Type = MessageType.Fetch,
                Flags = MessageHeader.NewerOnly,
                Sequence = 4,
                AgeMicroseconds = Answering.Incarnation,
            },
            []),
        ("nothing-newer", Answering with { Type = MessageType.Refusal, Reason = RefusalReason.NothingNewer }, []),
        ("snapshot", Answering with { Type = MessageType.Snapshot, Sequence = 4, AgeMicroseconds = 1500 }, SnapshotBody()),
        ("refusal", Answering with { Type = MessageType.Refusal, Reason = RefusalReason.NotReady }, []),
        (
            "not-authenticated",
            new MessageHeader
            {
                Type = MessageType.Refusal,
                Reason = RefusalReason.NotAuthenticated,
                Flags = (uint)IdentityFault.Expired,
                Sender = Asking.Receiver,
            },
            []),
        ("layout-request", Asking with { Type = MessageType.LayoutRequest }, []),
        ("layout", Answering with { Type = MessageType.Layout }, Layout.Encode()),
        ("goodbye", Asking with { Type = MessageType.Goodbye }, []),
        ("ping", Asking with { Type = MessageType.Ping, Receiver = 0, Fingerprint = 0 }, []),
        ("pong", Answering with { Type = MessageType.Pong }, Encoding.UTF8.GetBytes("w2")),
        ("map-request", Asking with { Type = MessageType.MapRequest }, []),
        ("map", Answering with { Type = MessageType.Map }, []),
        ("offer", Asking with { Type = MessageType.Offer, Flags = (uint)ExchangeKind.PushSum, Sequence = 7, Weight = 0.125 }, []),
        (
            "offer-swap",
            Asking with { Type = MessageType.Offer, Flags = (uint)ExchangeKind.Swap, Sequence = 7, Budget = 65_536, Window = new(2, 3) },
            []),
        ("accepted", Answering with { Type = MessageType.Accepted, Sequence = 4 }, []),
        ("accepted-fragment", Answering with { Type = MessageType.Accepted, Sequence = 4, Fragment = new(33, 5), Window = new(2, 3) }, []),
        (
            "status-request",
            Asking with { Type = MessageType.StatusRequest, Receiver = 0, Fingerprint = 0, Sequence = 7, Flags = MessageHeader.WithSketch },
            []),
        ("status", Answering with { Type = MessageType.Status, Sequence = 7 }, StatusBody()),
        ("merge-request", Asking with { Type = MessageType.MergeRequest, Sequence = 1, Flags = 2500, Revision = 3 }, []),
        ("merge-state", Answering with { Type = MessageType.MergeState, Sequence = 4, Flags = (uint)MergeStage.Averaging }, MergeBody()),
        ("address-request", Asking with { Type = MessageType.AddressRequest, Sequence = 0x3132333435363738 }, []),
        ("addresses", Answering with { Type = MessageType.Addresses }, []),
        ("place-request", Asking with { Type = MessageType.PlaceRequest, Sequence = 0x4142434445464748 }, []),
        ("place", Answering with { Type = MessageType.Place, Flags = 3 }, []),
    ];

    /// <summary>Returns the state of w2, which is a child of w1 and has averaged with its own child w3.</summary>
    private static byte[] MergeBody()
    {
        (ulong w1, ulong w2, ulong w3) = (Asking.Sender, Asking.Receiver, MessageHeader.IdOf("w3"));
        var state = new MergeState("w1", [w1, w2], new HashSet<ulong> { w1, w2, w3 }, new HashSet<ulong> { w2, w3 }, new([w2, w3], []));
        return (state with { IsComplete = true, Revision = 5 }).Encode();
    }

    /// <summary>Returns the status of a worker that has averaged once.</summary>
    private static byte[] StatusBody() => new NodeStatus
    {
        Name = "w2",
        Version = "1.0.0",
        Incarnation = Answering.Incarnation,
        Process = 1234,
        Started = DateTimeOffset.UnixEpoch,
        Now = DateTimeOffset.UnixEpoch.AddSeconds(90),
        Clock = 4,
        Round = 4,
        Loss = 0.5,
        Weight = 1,
        Fingerprint = Layout.Fingerprint,
        Elements = Layout.Elements,
        SnapshotBytes = Layout.PayloadLength,
        PublishedRound = 4,
        Outcomes = [1, 0, 0, 0, 0, 0],
        BlockedSeconds = 0.25,
        Peers = [new PeerStatus("w1", "10.0.0.1:45000", 1000, PeerState.Available, null, 192, 384, 1, 0)],
        Exchanges =
            [new ExchangeRecord(8, DateTimeOffset.UnixEpoch.AddSeconds(89), 4, UpdateOutcome.Averaged, "w1", 0.5, 192, 0.125, null)],
        Sketch = [1, -2.5f],
    }.Encode();

    /// <summary>
    /// Returns a body that was written by hand: 192 bytes, with tensors at 0, 64 and 128 and zeros in between.
    /// </summary>
    public static byte[] SnapshotBody()
    {
        byte[] body = new byte[192];
        for (int i = 0; i < 6; i++)
            BitConverter.TryWriteBytes(body.AsSpan(i * 4), i + 0.5f);
        BitConverter.TryWriteBytes(body.AsSpan(64), 0.125);
        (body[128], body[129]) = (0x80, 0x3F);
        return body;
    }
}
