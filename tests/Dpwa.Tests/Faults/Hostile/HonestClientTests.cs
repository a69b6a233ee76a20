using Dpwa.Peers;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Tests the response to each request, with a client that only relies on docs/internals/protocol.md.</summary>
public class HonestClientTests
{
    private static readonly ulong Fingerprint = ParameterLayout.Flat(Answers.Length).Fingerprint;

    [Fact]
    public async Task A_fetch_is_answered_with_the_snapshot_and_its_state()
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        worker.Node.UpdateSend(worker.Values, loss: 0.25);
        worker.Values[0] = 5;
        worker.Node.UpdateWait(worker.Values, loss: 0.25);
        (WireMessage header, byte[] body) = await Ask(worker, Request(MessageType.Fetch) with { Request = 99 });

        Assert.Equal((MessageType.Snapshot, 99UL, 2d, 0.25), (header.Type, header.Request, header.Clock, header.Loss));
        Assert.Equal(
            (NameHash.Of("w1"), NameHash.Of("client"), NameHash.Of("")),
            (header.Sender, header.Receiver, header.Cluster));
        Assert.Equal(Fingerprint, header.Fingerprint);
        Assert.NotEqual(0UL, header.Incarnation);
        Assert.Equal(Frames.Payload(worker.Values), body);
        await Eventually.NothingIsLeased(worker.Node);
    }

    [Fact]
    public async Task An_offer_is_accepted_and_the_models_are_swapped_and_averaged()
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        worker.Node.AddPeer(new WorkerAddress("client", "127.0.0.1", 1));
        using RawClient client = await RawClient.Connect(worker.Port);
        WireMessage answer = await client.Ask(Request(MessageType.Offer) with { Request = 99 });
        Assert.Equal((MessageType.Acceptance, 99UL, Fingerprint), (answer.Type, answer.Request, answer.Fingerprint));

        byte[] mine = Answers.Model(Answers.Values), theirs = Answers.Model(worker.Values);
        await client.Send(mine);
        Assert.Equal(theirs, await client.Exactly(theirs.Length));
        await client.Send(theirs.AsMemory(^Envelope.ChecksumSize));
        Assert.Equal(mine[^Envelope.ChecksumSize..], await client.Exactly(Envelope.ChecksumSize));

        await Eventually.Is(() => worker.Node.UpdateWait(worker.Values, 1).Outcome == UpdateOutcome.Averaged, "the worker has averaged");
        Assert.All(worker.Values, value => Assert.Equal(1.5f, value));
    }

    [Fact]
    public async Task A_layout_request_is_answered_with_the_layout()
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        (WireMessage header, byte[] body) = await Ask(worker, Request(MessageType.LayoutRequest));
        Assert.Equal(MessageType.Layout, header.Type);
        Assert.Equal($"parameters float32[{Answers.Length}]", System.Text.Encoding.UTF8.GetString(body));
    }

    [Fact]
    public async Task A_greeting_names_the_worker_before_its_first_snapshot()
    {
        await using var worker = new AttackedWorker();
        (WireMessage header, _) = await Ask(worker, Request(MessageType.GreetingRequest));
        string name = Schema.Greeting.Parser.ParseFrom(header.Rest).Name;
        Assert.Equal((MessageType.Greeting, "w1", 0UL), (header.Type, name, header.Fingerprint));
    }

    [Theory]
    [InlineData(MessageType.Offer)]
    [InlineData(MessageType.Fetch)]
    [InlineData(MessageType.LayoutRequest)]
    public async Task Before_the_first_step_a_worker_is_not_ready(object type)
    {
        await using var worker = new AttackedWorker();
        await IsRefused(worker, Request((MessageType)type), RefusalReason.NotReady);
    }

    [Theory]
    [InlineData(MessageType.Offer)]
    [InlineData(MessageType.Fetch)]
    public async Task Requests_for_another_worker_are_rejected_with_the_reason(object type)
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        using RawClient client = await RawClient.Connect(worker.Port);
        WireMessage request = Request((MessageType)type);
        await IsRefused(worker, request with { Fingerprint = 1 }, RefusalReason.OtherModel, client);
        await IsRefused(worker, request with { Cluster = 1 }, RefusalReason.OtherCluster, client);
        await IsRefused(worker, request with { Receiver = 1 }, RefusalReason.WrongWorker, client);
        await client.Send(Request(MessageType.Fetch));
        Assert.Equal(MessageType.Snapshot, (await client.Receive()).Header.Type);
    }

    [Fact]
    public async Task A_request_of_a_later_version_is_refused_and_the_connection_stays_open()
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        using RawClient client = await RawClient.Connect(worker.Port);
        await IsRefused(worker, Request((MessageType)201) with { Rest = Proto.Unknown }, RefusalReason.Unsupported, client);
        Assert.Equal(MessageType.Pong, (await client.Ask(Request(MessageType.Ping) with { Rest = Proto.Unknown })).Type);
    }

    [Fact]
    public async Task A_worker_that_shuts_down_tells_every_client()
    {
        AttackedWorker worker = await AttackedWorker.Published();
        using RawClient client = await RawClient.Connect(worker.Port);
        await client.Send(Request(MessageType.Ping));
        Assert.Equal(MessageType.Pong, (await client.Receive()).Header.Type);
        await worker.DisposeAsync();
        (WireMessage header, _) = await client.Receive();
        Assert.Equal((MessageType.Goodbye, NameHash.Of("w1")), (header.Type, header.Sender));
        await client.UntilClosed();
    }

    private static WireMessage Request(MessageType type) => Frames.Request(type, "client", fingerprint: Fingerprint);

    private static async Task<(WireMessage Header, byte[] Body)> Ask(AttackedWorker worker, WireMessage request)
    {
        using RawClient client = await RawClient.Connect(worker.Port);
        await client.Send(request);
        return await client.Receive();
    }

    private static async Task IsRefused(AttackedWorker worker, WireMessage request, RefusalReason reason, RawClient? client = null)
    {
        using RawClient? own = client is null ? await RawClient.Connect(worker.Port) : null;
        client ??= own!;
        await client.Send(request);
        WireMessage header = (await client.Receive()).Header;
        Assert.Equal((MessageType.Refusal, reason, request.Request), (header.Type, header.Reason, header.Request));
    }
}
