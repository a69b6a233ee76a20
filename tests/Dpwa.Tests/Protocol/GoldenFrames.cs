using System.Collections.Immutable;
using System.Text;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Protocol;
using Dpwa.Rendezvous;
using Dpwa.Run;

namespace Dpwa.Tests.Protocol;

/// <summary>
/// One message of each type, with fixed fields. The bytes are in <c>tests/vectors</c>, and change only with the
/// protocol version.
/// </summary>
internal static class GoldenFrames
{
    private const ulong Lease = 0x4142434445464748;

    public static readonly ParameterLayout Layout = FrameBytes.Layout;

    private static readonly RunTerms Terms = new(DataKind.Divided, LengthUnit.Epochs, Samples: 50_000, Length: 2);
    private static readonly Seal Sealed = new(Progress: 0.5, Contributors: 2, Collector: 0, Nonce: 0x61626364, EndsRun: false);

    private static readonly MessageHeader Asking = new()
    {
        Cluster = MessageHeader.IdOf("demo"),
        Sender = MessageHeader.IdOf("w1"),
        Receiver = MessageHeader.IdOf("w2"),
        Incarnation = 0x0102030405060708,
        Request = 42,
        Clock = 2.5,
        Loss = 0.75,
        Round = 3,
        Work = 5,
        InitialWeights = new(0x21222325, 0x21222325),
        Fingerprint = Layout.Fingerprint,
        Run = new(0x51525355, Number: 1, RunStanding.Shared),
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
        ("heartbeat", Asking with { Type = MessageType.Heartbeat, Receiver = 0, Terms = Terms }, []),
        ("goodbye", Asking with { Type = MessageType.Goodbye }, []),
        ("ping", Asking with { Type = MessageType.Ping, Receiver = 0, Fingerprint = 0 }, []),
        ("pong", Answering with { Type = MessageType.Pong }, Encoding.UTF8.GetBytes("w2")),
        ("map-request", Asking with { Type = MessageType.MapRequest }, []),
        ("map", Answering with { Type = MessageType.Map }, []),
        ("offer", Asking with { Type = MessageType.Offer, Sequence = 7, Terms = Terms }, []),
        ("accepted", Answering with { Type = MessageType.Accepted, Sequence = 4, Terms = Terms }, []),
        (
            "stream-request",
            Asking with
            {
                Type = MessageType.StreamRequest,
                Flags = MessageHeader.Subscribe,
                HasSwitchedMethod = true,
                Sequence = MessageHeader.IdOf("sparse"),
            },
            []),
        ("stream", Answering with { Type = MessageType.Stream, HasSwitchedMethod = true }, []),
        (
            "status-request",
            Asking with { Type = MessageType.StatusRequest, Receiver = 0, Fingerprint = 0, Sequence = 7, Flags = MessageHeader.WithSketch },
            []),
        ("status", Answering with { Type = MessageType.Status, Sequence = 7 }, StatusBody()),
        ("seal-request", Asking with { Type = MessageType.SealRequest }, []),
        ("seal", Answering with { Type = MessageType.Seal, Sequence = 4 },
            new SealedModel(Sealed, ["w1", "w2"], ["w3"], ["w4"]).Encode()),
        ("address-request", Asking with { Type = MessageType.AddressRequest, Sequence = 0x3132333435363738 }, []),
        ("addresses", Answering with { Type = MessageType.Addresses }, []),
        ("rank-request", new RankRequest(RankAction.Run, Rank: 2, Lease).In(Asking with { Type = MessageType.RankRequest }), []),
        ("rank", Answering with { Type = MessageType.Rank },
            new RankAnswer(RankVerdict.Granted, Rank: 2, Lease) { HasStarted = true, Held = [true, false, true] }.Encode()),
        ("circuit-request", Asking with { Type = MessageType.CircuitRequest, Subject = MessageHeader.IdOf("w3") }, []),
        ("circuit", Answering with { Type = MessageType.Circuit, Subject = MessageHeader.IdOf("w3") }, []),
        ("calls-request", Asking with { Type = MessageType.CallsRequest, Flags = 2500 }, []),
        ("calls", Answering with { Type = MessageType.Calls, Flags = 2 }, []),
    ];

    /// <summary>Returns the ledger that follows the header of a message, or null.</summary>
    public static Ledger? LedgerOf(string name)
    {
        if (name is not ("offer" or "accepted" or "snapshot"))
            return null;
        var ledger = new Ledger();
        (ledger.Steps[0], ledger.Steps[1]) = name == "offer" ? (3u, 2u) : (4u, 4u);
        if (name == "snapshot")
            return ledger;
        ledger.Begin(new(Terms, Total: 100_000, WorldSize: 2, Batch: 50, Chunk: 400, Seed: 7), founder: 0);
        (ledger.Cursors[0], ledger.Cursors[1]) = (50 * ledger.Steps[0], 50 * ledger.Steps[1]);
        ledger.Tallies[0] = new(ledger.Cursors[0], Tokens: 6400, LossSteps: ledger.Steps[0], LossSum: 2.25);
        return ledger;
    }

    /// <summary>Returns the record that follows the header of a message, or null.</summary>
    public static RecordMessage? RecordOf(string name)
    {
        WorkerEntry w1 = new("w1", 0) { Incarnation = Asking.Incarnation, Heartbeat = 200, Steps = 3, Samples = 150 };
        WorkerEntry w2 = new("w2", 1) { Ranks = 4, Incarnation = Answering.Incarnation, Heartbeat = 198, Steps = 4, Samples = 200 };
        return name switch
        {
            "heartbeat" => new([(w1, 0), (w2, 1)], null, null),
            "goodbye" => new(
                [(w1 with { Stage = RunStage.Left, Reach = 1, Seal = Sealed, Saves = true }, 0)],
                new("w2", "converged"),
                new(Sealed, "w1", "/runs/model.dat", [0x71727374])),
            _ => null,
        };
    }

    /// <summary>Returns the status of a worker that has averaged once.</summary>
    private static byte[] StatusBody() => new WorkerStatus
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
