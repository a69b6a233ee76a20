using System.Text;
using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>
/// Tests clients that misbehave. The worker closes their connections, logs the problem once, and keeps serving others.
/// </summary>
public abstract class HostileClientSuite
{
    private const int Large = 4_000_000;
    private static readonly ulong Fingerprint = ParameterLayout.Flat(Answers.Length).Fingerprint;
    private static readonly WireMessage OfferHeader = Frames.Request(MessageType.Offer, "client", fingerprint: Fingerprint);
    private static readonly byte[] Offer = Frames.Of(OfferHeader);

    protected virtual string EventForOtherVersion => nameof(LogMessages.ClientRejected);

    private protected virtual Task<RawClient> Connect(AttackedWorker worker) => RawClient.Connect(worker.Port);

    protected virtual DpwaOptions Secure(DpwaOptions options) => options;

    [Theory]
    [InlineData("GET / HTTP/1.1", FailureKind.Protocol, "does not speak the Dpwa protocol")]
    [InlineData("DPWB", FailureKind.Protocol, "does not speak the Dpwa protocol")]
    [InlineData("damage", FailureKind.Checksum, "")]
    public Task A_client_that_sends_no_request_is_rejected(string what, FailureKind kind, string text) =>
        IsRejected(client => client.Send(what switch
        {
            "damage" => [.. Offer[..20], (byte)~Offer[20], .. Offer[21..]],
            _ => Encoding.ASCII.GetBytes(what.PadRight(200)),
        }), kind, text);

    [Fact]
    public async Task A_client_of_another_version_is_disconnected_and_its_version_is_logged()
    {
        await using AttackedWorker worker = await Scene();
        using RawClient client = await Connect(worker);
        await client.Send(Frames.Changed(Offer, bytes => bytes[4] = 0));
        await worker.GoesOn();
        await client.UntilClosed();

        await worker.Logs.Logged(EventForOtherVersion);
        Assert.Contains("uses protocol version 0", Assert.Single(worker.Logs.Of(EventForOtherVersion)).ToString());
    }

    /// <summary>
    /// The Python library dpwa let unauthenticated clients run code (pickle) and make it buffer 4 GiB.
    /// </summary>
    [Theory]
    [InlineData(1UL)]
    [InlineData(ulong.MaxValue)]
    public Task A_request_that_announces_a_body_is_rejected(ulong length)
    {
        byte[] request = (OfferHeader with { BodyLength = length }).Encode();
        return IsRejected(client => client.Send(request), FailureKind.Protocol, "in a message that must not have one");
    }

    [Fact]
    public Task Unsolicited_parameters_are_rejected() =>
        IsRejected(
            client => client.Send(Frames.Request(MessageType.Snapshot, "client", fingerprint: Fingerprint), Frames.Payload(Answers.Values)),
            FailureKind.Protocol,
            "sent an unexpected message");

    /// <summary>In the Python library dpwa, a client that sent half a message blocked everyone.</summary>
    [Theory]
    [InlineData(0, false)]
    [InlineData(1, false)]
    [InlineData(Envelope.Size - 1, false)]
    [InlineData(30, true)]
    public async Task A_client_that_sends_no_complete_request_is_disconnected_after_the_timeout(int length, bool afterWholeOne)
    {
        await using AttackedWorker worker = await Scene();
        using RawClient client = await Connect(worker);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        if (afterWholeOne)
        {
            await client.Ask(Fetch(Answers.Length));
            await Eventually.Is(() => timeout.Due is null, "the connection is idle");
        }

        await client.Send(Offer.AsMemory(0, length));
        await worker.GoesOn();
        await timeout.ExpireAsync();
        await client.UntilClosed();
        string details = await worker.OfClient(FailureKind.TimedOut);
        Assert.Contains(afterWholeOne ? "did not finish" : "sent no complete request", details, StringComparison.Ordinal);
    }

    /// <summary>The client is a member here, because a worker accepts no offer of a stranger.</summary>
    [Theory]
    [InlineData("stalls")]
    [InlineData("resets")]
    public async Task A_peer_that_sends_half_its_model_changes_nothing(string then)
    {
        await using AttackedWorker worker = await Scene();
        worker.Node.AddPeer(new WorkerAddress("client", "127.0.0.1", 1));
        using RawClient client = await Connect(worker);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        Assert.Equal(MessageType.Acceptance, (await client.Ask(OfferHeader)).Type);
        await client.Send(Answers.Model(Answers.Values).AsMemory(0, 200));
        if (then == "resets")
            client.Reset();
        else
            await timeout.ExpireAsync();
        await Eventually.Is(() => Inside.Open(worker.Node) == 0, "the connection is gone");
        await worker.GoesOn();
    }

    [Fact]
    public async Task A_client_that_resets_its_connection_is_not_logged()
    {
        await using AttackedWorker worker = await Scene();
        for (int i = 0; i < 5; i++)
        {
            using RawClient client = await Connect(worker);
            await client.Send(Fetch(Answers.Length));
            client.Reset();
        }

        await worker.GoesOn();
        Assert.Empty(worker.Logs.Of(nameof(LogMessages.ClientRejected)));
    }

    [Fact]
    public async Task Many_clients_with_one_fault_are_one_line_in_the_log()
    {
        await using AttackedWorker worker = await Scene();
        for (int i = 0; i < 20; i++)
        {
            using RawClient client = await Connect(worker);
            await client.Send(new byte[Envelope.Size]);
            await client.UntilClosed();
        }

        await worker.OfClient(FailureKind.Protocol);
    }

    /// <summary>In the Python library dpwa, too many idle clients silently killed the serving thread.</summary>
    [Fact]
    public async Task Hundreds_of_idle_clients_displace_each_other_but_no_active_peer()
    {
        const int most = 16;
        await using AttackedWorker worker = await Scene(change: o => o with { MaxConnections = most });
        var clients = new List<RawClient>();
        try
        {
            for (int i = 0; i < 200; i++)
            {
                // Give the earlier clients enough time to send a request, so that the worker may close them.
                worker.Time.Skip(TimeSpan.FromMilliseconds(150));
                clients.Add(await Connect(worker));
            }

            // A client can tell that its connection was closed by reading to the end.
            List<Task> ends = [.. clients.Select(client => client.UntilClosed())];
            await Eventually.Is(() => ends.Count(end => end.IsCompleted) >= 200 - most, "all but so many are closed");
            worker.Time.Skip(TimeSpan.FromSeconds(1));
            await worker.GoesOn();
            await Eventually.Is(() => Inside.Open(worker.Node) <= most + 1, "the threads of those that were closed have ended");
        }
        finally
        {
            clients.ForEach(c => c.Dispose());
        }
    }

    /// <summary>
    /// In the Python library dpwa, a client that stopped reading blocked the training thread forever, because a lock
    /// was held while sending.
    /// </summary>
    [Fact]
    public async Task A_client_that_stops_reading_delays_neither_training_nor_others()
    {
        float[] values = new float[Large];
        await using AttackedWorker worker = await Scene(values);
        using RawClient client = await Connect(worker);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        await client.Send(Fetch(Large));
        await client.Exactly(Envelope.Size);
        for (int step = 0; step < 3; step++)
        {
            values[0]++;
            Assert.Equal(UpdateOutcome.NoPeer, (await Exchanges.NextAsync(worker.Node, values)).Outcome);
        }

        using RawClient other = await Connect(worker);
        await other.Send(Fetch(Large));
        Assert.Equal(3, BitConverter.ToSingle((await other.Receive()).Body));
        await timeout.ExpireAsync();
        await Eventually.NothingIsLeased(worker.Node);
        Assert.Contains("did not finish the transfer", await worker.OfClient(FailureKind.TimedOut), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_flood_of_requests_without_reading_ends_after_the_timeout()
    {
        await using AttackedWorker worker = await Scene(new float[Large]);
        using RawClient client = await Connect(worker);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        var flood = Task.Run(() => client.Flood(Frames.Of(Fetch(Large))));
        await Eventually.Is(() => Inside.HoldsLeases(worker.Node), "it is being served");
        await timeout.ExpireAsync();
        await flood;
        await Eventually.NothingIsLeased(worker.Node);
        await Eventually.Is(() => Inside.Open(worker.Node) == 0, "the connection is gone");
        await worker.OfClient(FailureKind.TimedOut);
    }

    [Fact]
    public async Task A_flood_on_a_small_model_does_not_keep_others_from_being_served()
    {
        await using AttackedWorker worker = await Scene();
        using RawClient client = await Connect(worker);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        var flood = Task.Run(() => client.Flood(Frames.Of(Fetch(Answers.Length))));
        await client.Exactly(Envelope.Size);
        await worker.AveragesWithGoodPeer();
        await timeout.ExpireUntilAsync(flood);
        await flood;
        await Eventually.NothingIsLeased(worker.Node);
    }

    /// <summary>Returns the request with which a late joiner copies the model. Every worker answers it, also for a stranger.</summary>
    private static WireMessage Fetch(int length) =>
        Frames.Request(MessageType.Fetch, "client", fingerprint: ParameterLayout.Flat(length).Fingerprint);

    private Task<AttackedWorker> Scene(float[]? values = null, Func<DpwaOptions, DpwaOptions>? change = null) =>
        AttackedWorker.Published(values, o => Secure(change?.Invoke(o) ?? o));

    /// <summary>
    /// Checks that the worker closes the connection of a misbehaving client, logs one line, and keeps serving others.
    /// </summary>
    private async Task IsRejected(Func<RawClient, Task> misbehave, FailureKind kind, string text)
    {
        await using AttackedWorker worker = await Scene();
        using RawClient client = await Connect(worker);
        await misbehave(client);
        await worker.GoesOn();
        await client.UntilClosed();
        Assert.Contains(text, await worker.OfClient(kind), StringComparison.Ordinal);
    }
}

public class HostileClientTests : HostileClientSuite
{
    [Fact]
    public async Task A_peer_can_have_only_a_few_circuits_through_a_worker()
    {
        const int allowed = 32;
        await using AttackedWorker worker = await AttackedWorker.Published();
        worker.Node.AddPeer(new WorkerAddress("client", "127.0.0.1", 1));
        using RawClient callee = await RawClient.Connect(worker.Port);
        await callee.Ask(Frames.Request(MessageType.Ping, "client"));
        byte[] call = Frames.With(Proto.Text(1, "client"), Frames.Request(MessageType.CircuitRequest, "client") with { Incarnation = 0 });

        // The clock stands still, so a call that is admitted waits forever.
        RawClient[] callers = await Task.WhenAll(Enumerable.Range(0, allowed + 1).Select(_ => RawClient.Connect(worker.Port)));
        await Task.WhenAll(callers.Select(caller => caller.Send(call)));
        (WireMessage answer, _) = await await Task.WhenAny(callers.Select(caller => caller.Receive()));

        Assert.Equal((MessageType.Refusal, RefusalReason.Busy), (answer.Type, answer.Reason));
        Array.ForEach(callers, caller => caller.Dispose());
    }

    /// <summary>
    /// Without encryption, peers are not authenticated. After a forged goodbye, a peer counts as gone only until its
    /// next request.
    /// </summary>
    [Fact]
    public async Task A_forged_goodbye_is_undone_by_the_peers_next_request()
    {
        await using AttackedWorker worker = await AttackedWorker.Published();
        await worker.GoesOn();
        using RawClient client = await RawClient.Connect(worker.Port);
        await client.Ask(Frames.Request(MessageType.Ping, "good"));
        await client.Send(Frames.Request(MessageType.Goodbye, "good"));
        await client.UntilClosed();
        await Eventually.Is(() => worker.Node.Peers.Single().State == PeerState.Left, "the peer counts as gone");
        Assert.Equal(UpdateOutcome.NoPeer, (await worker.Step()).Outcome);
        using RawClient good = await RawClient.Connect(worker.Port);
        await good.Send(Frames.Request(MessageType.Ping, "good"));
        await good.Receive();
        Assert.Equal(PeerState.Available, worker.Node.Peers.Single().State);
    }
}
