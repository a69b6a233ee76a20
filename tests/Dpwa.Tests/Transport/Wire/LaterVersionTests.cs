using Dpwa.Discovery;
using Dpwa.FinalMerge;
using Dpwa.Fuzz.Targets.Frames;
using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Ranks;
using Dpwa.Relays;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Wire;

/// <summary>Tests that messages with the fields of a later version are accepted, and mean the same as without them.</summary>
public class LaterVersionTests
{
    public static TheoryData<string> MessagesWithFields =>
        [.. FrameBytes.Golden.Keys.Where(name => GoldenFrames.All.Any(frame => frame.Name == name) && !FrameBytes.Fields(name).IsEmpty)];

    [Theory]
    [MemberData(nameof(MessagesWithFields))]
    public void A_message_with_unknown_fields_is_accepted(string name)
    {
        byte[] known = FrameBytes.Fields(name).ToArray();
        MessageType type = GoldenFrames.All.Single(frame => frame.Name == name).Message.Type;

        IMessage read = Read(new ArrivedCall(type, header: [], [.. known, .. Proto.Unknown]));

        byte[] bytes = new byte[Envelope.MaxContent];
        var writer = new WireWriter(bytes);
        read.Write(ref writer);
        Assert.Equal(known, bytes[..writer.Length]);
    }

    [Fact]
    public void Bodies_and_lists_with_unknown_fields_in_every_part_are_accepted()
    {
        byte[] manifest = FrameBytes.Body("manifest").ToArray();
        Assert.Equal(manifest, Manifest.TryDecode(Proto.WithUnknownFields(Schema.Manifest.Parser, manifest))?.Encode());

        byte[] table = FrameBytes.Fields("goodbye").ToArray();
        byte[] laterTable = Proto.WithUnknownFields(Schema.MembershipTable.Parser, table);
        Assert.Equal(table, MembershipFormat.Encode(MembershipFormat.TryDecode(laterTable)!));

        WorkerAddress[] addresses = [new("w1", new string('a', 255), 1)];
        byte[] list = Proto.WithUnknownFields(Schema.AddressList.Parser, AddressList.Encode(addresses));
        Assert.Equal(addresses, AddressList.TryDecode(list, workers: 1));
        Assert.InRange(list.Length, 0, AddressList.MaxBytes(workers: 1));

        var routes = new Routes([1, 2], [3]) { Subscribers = [4], Header = [5], HeardHeaders = [[6], []] };
        Assert.True(routes.IsSameAs(Routes.TryDecode([.. routes.Encode(), .. Proto.Unknown])));
    }

    [Fact]
    public void A_run_header_with_more_fields_is_accepted()
    {
        var run = new RunId(7, 1, RunPrecedence.Shared);
        var header = new SenderHeader(run, Terms: default, Fingerprint: 9, AnnouncedMethod.Sparse, Step: 3) { Experiment = 5, Rank = 2 };
        byte[] bytes = new byte[byte.MaxValue];
        var writer = new WireWriter(bytes);
        header.WriteForWorker(ref writer);
        writer.Bytes(Proto.Unknown);

        Assert.Equal(header, SenderHeader.Of(new ArrivedCall(MessageType.Ping, bytes[..writer.Length], fields: [])));
    }

    [Fact]
    public void A_packet_with_an_extension_and_an_unknown_bit_is_accepted()
    {
        byte[] status = new byte[100];
        var writer = new WireWriter(status);
        PacketFormat.WriteStatus(ref writer, new() { Version = new() { Clock = 3 } }, new Ledger());
        byte[] message = [0, 2, 7, 8];
        var reader = new WireReader([16 | 32, .. status[1..writer.Length], (byte)Proto.Unknown.Length, .. Proto.Unknown, .. message]);

        Assert.Equal(3, PacketFormat.ReadStatus(ref reader, new Ledger()).Clock);
        Assert.Equal(message, reader.Rest.ToArray());
    }

    /// <summary>With another hash, the two workers would compare their experiments forever, and never train together.</summary>
    [Fact]
    public void An_experiment_keeps_the_hash_of_its_sender_and_loses_fingerprints_of_an_unknown_kind()
    {
        byte[] known = FrameBytes.Fields("experiment").ToArray();
        byte[] later = [.. known, .. Proto.Nested(2, Proto.Number(1, 99), Proto.Text(2, "later")), .. Proto.Unknown];

        var read = Experiment.Read(new ArrivedCall(MessageType.Experiment, header: [], later));

        Assert.Equal((uint)System.IO.Hashing.XxHash3.HashToUInt64(later) | 1, read.Hash);
        Assert.Equal("lr_factor", Assert.Single(read.Fingerprints).Name);
    }

    [Fact]
    public void An_unknown_value_of_an_enum_makes_a_message_invalid() =>
        Assert.Null(RankRequest.TryRead(new ArrivedCall(MessageType.RankRequest, header: [], Proto.Number(1, 256)), workers: 2));

    /// <summary>Reads a message with the code that the receiver uses.</summary>
    private static IMessage Read(ICall call) => call.Message.Type switch
    {
        MessageType.Fetch => FetchRequest.Read(call),
        MessageType.Snapshot => SnapshotMessage.Read(call, new Ledger()),
        MessageType.Offer => Offer.Read(call, new Ledger()),
        MessageType.Acceptance => Acceptance.Read(call, new Ledger()),
        MessageType.Ping => Ping.Read(call),
        MessageType.RosterRequest => RosterRequest.Read(call),
        MessageType.Pong => Pong.Read(call),
        MessageType.StreamRequest => StreamRequest.Read(call),
        MessageType.StatusRequest => StatusRequest.Read(call),
        MessageType.AddressRequest => AddressRequest.Read(call),
        MessageType.RankRequest => RankRequest.TryRead(call, workers: 3)!.Value,
        MessageType.Rank => RankAnswer.TryRead(call.Message.Fields)!,
        MessageType.CircuitRequest or MessageType.Circuit => CircuitMessage.Read(call),
        MessageType.CallsRequest => CallsRequest.Read(call),
        MessageType.Calls => Calls.Read(call),
        MessageType.Greeting => Greeting.Read(call),
        MessageType.Profile => MergeProfile.Read(call),
        MessageType.BlocksRequest => BlocksRequest.Read(call, blocks: 1),
        MessageType.ExperimentRequest or MessageType.Experiment when Experiment.Read(call) is var read =>
            new RawMessage(call.Message.Type, new Experiment(read.Fingerprints, read.IsEnforced, read.AcceptsOtherData).Encoded),
        MessageType.Heartbeat or MessageType.HeartbeatReply or MessageType.Goodbye or MessageType.MainStateRequest =>
            new RawMessage(call.Message.Type, MembershipFormat.Encode(MembershipFormat.TryDecode(call.Message.Fields.Rest)!)),
        var type => throw new NotSupportedException($"Add the reader of {type} to this list."),
    };

    /// <summary>A call on which a message has arrived, and which can do nothing else.</summary>
    private sealed class ArrivedCall : ICall
    {
        public ArrivedCall(MessageType type, byte[] header, byte[] fields)
        {
            byte[] content = [.. header, .. fields];
            var envelope = new Envelope { Type = type, RunHeaderLength = (byte)header.Length, ContentLength = (ushort)content.Length };
            content.CopyTo(Message.Begin(envelope));
        }

        public ReceivedMessage Message { get; } = new();

        public PeerRecord? Record => null;

        public string PeerName => "the peer";

        public bool ReplacesOwnOffer => false;

        public bool SharesMemory => false;

        public IPayloadTransfer Transfer => throw new NotSupportedException();

        public void Answer<T>(in T answer, long bodyLength = 0, RefusalReason reason = default)
            where T : IMessage => throw new NotSupportedException();

        public void Release() => throw new NotSupportedException();

        public void Abort()
        {
        }
    }
}
