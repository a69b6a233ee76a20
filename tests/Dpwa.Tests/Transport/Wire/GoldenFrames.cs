using System.Collections.Immutable;
using Dpwa.Discovery;
using Dpwa.FinalMerge;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Ranks;
using Dpwa.Reconciliation;
using Dpwa.Relays;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;
using static Dpwa.Tests.Support.Proto;
using static Dpwa.Tests.Support.WireMessage;

namespace Dpwa.Tests.Transport.Wire;

/// <summary>A message of the protocol's test vectors.</summary>
/// <param name="Name">The name of its file.</param>
/// <param name="Sender">Its envelope, its run header and the description of its model.</param>
/// <param name="Message">Its fields as the library has them.</param>
/// <param name="Rest">The same without the description of the model, encoded by hand.</param>
/// <param name="Body">Its body.</param>
internal sealed record GoldenFrame(string Name, WireMessage Sender, IMessage Message, byte[]? Rest = null, byte[]? Body = null);

/// <summary>
/// One message of each type, with fixed fields. The bytes are in <c>tests/vectors</c>, and change only with the
/// protocol version.
/// </summary>
internal static class GoldenFrames
{
    private const ulong Lease = 0x4142434445464748;

    public static readonly ParameterLayout Layout = FrameBytes.Layout;

    private static readonly PlanTerms Terms = new(DataKind.Divided, LengthUnit.Epochs, Samples: 50_000, Length: 2);
    private static readonly FinalId Final = new(Nonce: 0x61626364, Amount: 0.5, Workers: 1, IsComplete: false);

    private static readonly WireMessage Asking = new()
    {
        Cluster = NameHash.Of("demo"),
        Sender = NameHash.Of("w1"),
        Receiver = NameHash.Of("w2"),
        Incarnation = 0x0102030405060708,
        Request = 42,
        Clock = 2.5,
        Loss = 0.75,
        Step = 3,
        ContainedSteps = 5,
        InitialWeights = new(0x21222325, 0x21222325),
        Fingerprint = Layout.Fingerprint,
        Run = new(0x51525355, Number: 1, RunPrecedence.Shared),
    };

    private static readonly WireMessage Answering = Asking with
    {
        Sender = Asking.Receiver,
        Receiver = Asking.Sender,
        Incarnation = 0x1112131415161718,
        Clock = 4,
        Loss = 0.5,
        Step = 4,
        ContainedSteps = 8,
    };

    /// <summary>Each message as the library has it, and with fields that are encoded by hand.</summary>
    public static ImmutableArray<GoldenFrame> All { get; } =
    [
        new("fetch", Asking, new FetchRequest(FetchPurpose.Copy, 4, new(64, 192)), [1, .. Bytes(4L), .. Bytes(64L), .. Bytes(192L), 0]),
        new("snapshot", Published, new SnapshotMessage(InfoOf(Published), LedgerOf("snapshot")), [2, 4, 4, 0, 1, 0], SnapshotBody()),
        new("refusal", Answering with { Reason = RefusalReason.NotReady }, new RawMessage(MessageType.Refusal)),
        new("nothing-newer", Answering with { Reason = RefusalReason.NothingNewer }, new RawMessage(MessageType.Refusal)),
        new(
            "not-authenticated",
            new() { Reason = RefusalReason.NotAuthenticated, Fault = IdentityFault.Expired, Sender = Asking.Receiver },
            new RawMessage(MessageType.Refusal)),
        new("layout-request", Asking, new RawMessage(MessageType.LayoutRequest)),
        new("layout", Answering, new RawMessage(MessageType.Layout), Body: Layout.Encode()),
        Notice("heartbeat", MessageType.Heartbeat, Asking with { Receiver = 0, Terms = Terms }),
        Notice("heartbeat-reply", MessageType.HeartbeatReply, Answering with { Receiver = 0, Terms = Terms }),
        Notice("goodbye", MessageType.Goodbye, Asking),
        new("ping", Asking, new Ping(EndsDownload: true), Number(1, 1)),
        new("pong", Answering, new Pong(InfoOf(Answering)), Nested(1, InfoFields)),
        new("map-request", Asking, new RawMessage(MessageType.MapRequest)),
        new("map", Answering, new RawMessage(MessageType.Map)),
        new("offer", Offered, new Offer(InfoOf(Offered), LedgerOf("offer")), LedgerBytes(3, 2)),
        new(
            "acceptance",
            Published with { Action = 2, Terms = Terms },
            new Acceptance(ExchangeAction.KeepOwn, InfoOf(Published), LedgerOf("acceptance")),
            LedgerBytes(4, 4)),
        new(
            "stream-request",
            Asking with { Method = AnnouncedMethod.Sparse },
            new StreamRequest("sparse", true),
            Fields(Text(1, "sparse"), Number(2, 1))),
        new("stream", Answering with { Method = AnnouncedMethod.Sparse }, new RawMessage(MessageType.Stream)),
        new("status-request", Asking, new StatusRequest(After: 7, WithSketch: true), Fields(Number(1, 7), Number(2, 1))),
        new("status", Answering, new RawMessage(MessageType.Status), Body: StatusBody()),
        new("call-back-request", Asking, new RawMessage(MessageType.CallBackRequest)),
        new("call-back", Answering, new RawMessage(MessageType.CallBack)),
        new("profile-request", Asking, new RawMessage(MessageType.ProfileRequest)),
        new(
            "profile",
            Answering,
            new MergeProfile(InfoOf(Answering), LedgerOf("snapshot"), HasResidual: true, Size: 4, [2, .. new float[255]]),
            Fields(
                Nested(1, InfoFields), Nested(2, Nested(1, Number(1, 4)), Nested(1, Number(1, 4), Number(2, 1))), Number(3, 1),
                Fixed(4, 4.0), Nested(5, Bytes(2f), new byte[4 * 255]))),
        new(
            "blocks-request",
            Asking,
            new BlocksRequest(4, IsResidual: true, First: 0, End: 1, Bytes: 99),
            Fields(Number(1, 4), Number(2, 1), Number(4, 1), Number(5, 99))),
        new("blocks", Answering, new RawMessage(MessageType.Blocks), Body: [0]),
        new("address-request", Asking, new AddressRequest(0x3132333435363738), Fixed(1, 0x3132333435363738)),
        new("addresses", Answering, new RawMessage(MessageType.Addresses)),
        new(
            "rank-request",
            Asking,
            new RankRequest(RankAction.Run, Rank: 2, Lease, "a"),
            Fields(Number(1, 3), Number(2, 2), Fixed(3, Lease), Text(4, "a"))),
        new(
            "rank",
            Answering,
            new RankAnswer(RankVerdict.Granted, Rank: 2, Lease) { HasStarted = true, Held = [true, false, true] },
            Fields(Number(2, 2), Fixed(3, Lease), Number(4, 1), Nested(8, [1, 0, 1]))),
        new("circuit-request", Asking, new CircuitMessage(MessageType.CircuitRequest, "w3"), Text(1, "w3")),
        new("circuit", Answering, new CircuitMessage(MessageType.Circuit, "w3"), Text(1, "w3")),
        new(
            "calls-request",
            Asking,
            new CallsRequest(TimeSpan.FromMilliseconds(2500), new(Run: 1, ContainedSteps: 5)),
            Fields(Number(1, 2500), Nested(2, Number(1, 1), Number(2, 5)))),
        new(
            "calls",
            Answering,
            new Calls(Count: 2, EndedBy: 0, Saved: new(Run: 1, ContainedSteps: 4)),
            Fields(Number(1, 2), Nested(3, Number(1, 1), Number(2, 4)))),
        new("greeting-request", Asking with { Receiver = 0, Fingerprint = 0 }, Greeting.Request),
        new("greeting", Answering, new Greeting("w2", Clock: 4), Fields(Text(1, "w2"), Fixed(2, 4.0))),
        new(
            "main-state-request",
            Asking,
            new RawMessage(MessageType.MainStateRequest, Written),
            Nested(5, Fixed(1, 0.5), Number(2, 3), Text(3, "{}"))),
        new("main-state", Answering, new RawMessage(MessageType.MainState)),
        new("manifest-request", Asking, new RawMessage(MessageType.ManifestRequest)),
        new("manifest", Answering, new RawMessage(MessageType.Manifest), Body: Described.Encode()),
        OfExperiment("experiment-request", MessageType.ExperimentRequest, Asking, factor: 2),
        OfExperiment("experiment", MessageType.Experiment, Answering with { Phase = EntryPhase.CommonStart, Rank = 1 }, factor: 3),
        new("runs-request", Asking, new RawMessage(MessageType.RunsRequest)),
        new("runs", Answering, new RawMessage(MessageType.Runs), Body: Fields(Nested(1, Text(1, "lora"), Number(2, 2)), Number(2, 1))),
        new(
            "roster-request",
            Asking with { Receiver = 0, Fingerprint = 0 },
            new RosterRequest(Stop: [7], By: "anna@pc"),
            Fields(Nested(1, Bytes(7UL)), Text(2, "anna@pc"))),
        new("roster", Answering, new RawMessage(MessageType.Roster), Body: Machines.Encode()),
    ];

    private static RosterAnswer Machines =>
        new("w2", [new RosterEntry(new MachineId(7, "gpu1"), MachineState.Stopping, [1, 2], TimeSpan.FromSeconds(1))]) { Owner = 7 };

    private static WireMessage Published => Answering with { Sequence = 4, AgeMicroseconds = 1500 };

    private static WireMessage Offered => Asking with { Sequence = 7, Terms = Terms };

    /// <summary>The description of the model of <see cref="Answering"/> in the schema.</summary>
    private static byte[] InfoFields =>
        Fields(Fixed(1, 4.0), Fixed(2, 0x21222325), Fixed(3, 0x21222325), Number(7, 4), Fixed(8, 8f), Fixed(12, 0.5));

    private static byte[] Written => MembershipFormat.Encode(new([], null, null) { MainState = new(Progress: 0.5, Revision: 3, "{}") });

    private static Manifest Described => new(
        new(Run: 1, ContainedSteps: 8), Sequence: 0, "", Layout,
        new(
            new(Asking.Run, Terms, Layout.Fingerprint, AnnouncedMethod.Sparse),
            new([], null, null), [new(FingerprintKind.Batch, "batch", [8])], "{}"));

    private static GoldenFrame OfExperiment(string name, MessageType type, WireMessage sender, float factor)
    {
        var experiment = new Experiment([Fingerprint.OfSetting("lr_factor", factor)], isEnforced: true, acceptsOtherData: false);
        byte[] fields = Fields(Number(1, 1), Nested(2, Number(1, 2), Text(2, "lr_factor"), Nested(3, Bytes(factor))));
        return new GoldenFrame(name, sender with { Experiment = experiment.Hash }, new RawMessage(type, experiment.Encoded), fields);
    }

    private static GoldenFrame Notice(string name, MessageType type, WireMessage sender) =>
        new(name, sender, new RawMessage(type, MembershipFormat.Encode(RecordOf(name))), MembershipFormat.Encode(RecordOf(name)));

    private static ModelInfo InfoOf(WireMessage sender) => new()
    {
        Version = new() { Clock = sender.Clock, InitialWeights = sender.InitialWeights },
        Step = sender.Step,
        ContainedSteps = sender.ContainedSteps,
        Sequence = sender.Sequence,
        AgeMicroseconds = sender.AgeMicroseconds,
        Loss = sender.Loss,
    };

    /// <summary>Encodes the ledger of <see cref="LedgerOf"/> with a plan by hand, for the steps of w1 and w2.</summary>
    private static byte[] LedgerBytes(byte first, byte second)
    {
        byte[] plan = [2, 1, 1, .. Bytes(50_000L), .. Bytes(2.0), .. Bytes(0L), 0xA0, 0x8D, 0x06, 50, 0x90, 0x03, .. Bytes(7L), 0, 0];
        byte[] tallies = [.. Varint(50 * first), 0, 0x80, 0x32, first, .. Bytes(2.25), 0, 0, 0, 0];

        // A gap of 50 samples in stripe 1, no unsent samples, and request 33 to repeat the gap.
        byte[] gaps = [1, 1, 0, 50, 0, 1, 1, 0, 50, 0, 0, 33];
        return [2, first, second, 0, 1, .. plan, .. Varint(50 * first), .. Varint(50 * second), .. new byte[30], .. tallies, .. gaps];
    }

    private static Ledger LedgerOf(string name)
    {
        var ledger = new Ledger();
        (ledger.Steps[0], ledger.Steps[1]) = name == "offer" ? (3u, 2u) : (4u, 4u);
        (ledger.Received[0], ledger.Received[1]) = (ledger.Steps[0], ledger.Steps[1] - 1);
        if (name == "snapshot")
            return ledger;
        ledger.Begin(new(Terms, Total: 100_000, WorldSize: 2, Batch: 50, Chunk: 400, Seed: 7), creator: 0);
        (ledger.Cursors[0], ledger.Cursors[1]) = (50 * ledger.Steps[0], 50 * ledger.Steps[1]);
        ledger.Tallies[0] = new(ledger.Cursors[0], Tokens: 6400, LossSteps: ledger.Steps[0], LossSum: 2.25);
        ledger.Gaps.Add(new(Stripe: 1, 0, 50));
        ledger.Repeats.CopyFrom(ledger.Gaps);
        ledger.RepeatRequest = 33;
        return ledger;
    }

    /// <summary>Returns the record in a heartbeat or a goodbye.</summary>
    public static MembershipMessage RecordOf(string name)
    {
        WorkerEntry w1 = new("w1", 0) { Incarnation = Asking.Incarnation, Heartbeat = 200, Steps = 3, Samples = 150 };
        WorkerEntry w2 = new("w2", 1) { Ranks = 4, Incarnation = Answering.Incarnation, Heartbeat = 198, Steps = 4, Samples = 200 };
        FinalModel final = new(Final, (700, 350), new() { [w1.Id] = default, [w2.Id] = new(Contribution.Gone, MissingSteps: 4) });
        return name switch
        {
            "goodbye" => new(
                [(w1 with { Stage = RunStage.Left, Accepted = Final.Nonce, Announced = final }, 0)],
                new("w2", "converged"),
                new(Final, "w1", "/runs/model.dat", [0x71727374])),
            _ => new([(w1, 0), (w2, 1)], null, null),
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
        Step = 4,
        Loss = 0.5,
        Fingerprint = Layout.Fingerprint,
        Elements = Layout.Elements,
        SnapshotBytes = Layout.PayloadLength,
        PublishedStep = 4,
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
