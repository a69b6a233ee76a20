using Dpwa.Monitoring;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Transport.Security;

/// <summary>Tests workers with the user's key, which they prove without TLS within a machine.</summary>
public class LocalHandshakeTests
{
    private const int AnswerSize = LocalHandshake.HelloSize + LocalHandshake.ProofSize;

    private static readonly byte[] Hello = [LocalHandshake.FirstByte, .. new byte[LocalHandshake.HelloSize - 1]];
    private static readonly byte[] Ping = Frames.Of(Frames.Request(MessageType.Ping, "w2"));

    [Fact]
    public async Task Workers_of_one_user_on_one_machine_need_no_TLS()
    {
        await using var host = new SocketHost(new DpwaOptions(), Identities.OfUser("w2"));
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        using IDuplex duplex = await host.ConnectAsync(server.Address);
        Assert.IsType<TcpDuplex>(duplex);

        await using var client = new TlsWorker("w2", Identities.OfUser("w2"), 1);
        Assert.Equal(UpdateOutcome.Averaged, (await client.Step(server)).Outcome);
        Assert.Equal(2, client.Value);
    }

    [Fact]
    public async Task A_worker_with_default_settings_serves_nobody_without_the_key()
    {
        await using var worker = new DpwaConnection("w1", new() { Workers = [new WorkerAddress("w1", "127.0.0.1", 0)] });
        using RawClient client = await RawClient.Connect(Pair.PortOf(worker.ListenEndPoint));
        WireMessage answer = await client.Ask(Frames.Request(MessageType.Fetch, "w2"));
        Assert.Equal((MessageType.Refusal, RefusalReason.NotAuthenticated), (answer.Type, answer.Reason));
        Assert.Equal(0, await client.UntilClosed());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Another_user_is_rejected_and_both_say_why(bool isThroughTunnel)
    {
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        await using var client = new TlsWorker("w2", Identities.OfUser("w2", Identities.OtherKey), 1);
        await using var tunnel = new Tap(server.Address.Port);
        UpdateResult result = await client.Step(server, isThroughTunnel ? tunnel : null);
        Assert.Equal((UpdateOutcome.Rejected, 1), (result.Outcome, client.Value));
        Assert.Contains("has another key. The local key is in", result.Reason, StringComparison.Ordinal);
        Assert.Contains("has another key", await server.OfClient(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false, "has no key", "uses a key")]
    [InlineData(true, "has another key", "has another key")]
    public async Task A_worker_with_other_settings_is_rejected_and_both_say_why(bool hasClusterKey, string told, string found)
    {
        await using var server = new TlsWorker("w1", hasClusterKey ? Identities.Of("w1", key: Identities.OtherKey) : null, 3);
        await using var client = new TlsWorker("w2", Identities.OfUser("w2"), 1);
        Assert.Contains(told, (await client.Step(server)).Reason, StringComparison.Ordinal);
        Assert.Contains(found, await server.OfClient(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Whoever_forwards_a_connection_sees_only_encrypted_data()
    {
        const float value = 1234.5f;
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), value);
        await using var client = new TlsWorker("w2", Identities.OfUser("w2"), 0.5f);
        await using var tap = new Tap(server.Address.Port);
        Assert.Equal(UpdateOutcome.Averaged, (await client.Step(server, tap)).Outcome);
        Assert.Equal(617.5f, client.Value);
        Assert.Equal(-1, tap.Seen.AsSpan().IndexOf([.. BitConverter.GetBytes(value), .. BitConverter.GetBytes(value)]));
        Assert.Equal(-1, tap.Seen.AsSpan().IndexOf(Envelope.Magic));
        Assert.Empty(server.Logs.Of(nameof(LogMessages.ClientRejected)));
    }

    /// <summary>The client's proof is genuine and fresh, but it is for the connection to the program in the middle.</summary>
    [Fact]
    public async Task A_forwarded_proof_opens_no_connection()
    {
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        using RawClient middle = await RawClient.Connect(server.Address.Port);
        await middle.Send(Hello);
        byte[] answer = await middle.Exactly(AnswerSize);

        UserKey key = Identities.OfUser("w2").UserKey!;
        byte[] signed = [.. "dpwa client"u8, .. Hello, .. answer[..LocalHandshake.HelloSize]];
        await middle.TrySend((byte[])[.. key.Sign(signed), .. key.Sign([.. signed, .. "other addresses"u8]), .. Ping]);
        Assert.Equal(0, await middle.UntilClosed());
    }

    [Fact]
    public async Task A_reflected_proof_opens_no_connection()
    {
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        using RawClient client = await RawClient.Connect(server.Address.Port);
        await client.Send(Hello);
        byte[] answer = await client.Exactly(AnswerSize);
        await client.TrySend((byte[])[.. answer[LocalHandshake.HelloSize..], .. Ping]);
        Assert.Equal(0, await client.UntilClosed());
        Assert.Contains("has another key", await server.OfClient(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_recorded_handshake_opens_no_connection()
    {
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        await using var client = new TlsWorker("w2", Identities.OfUser("w2"), 1);
        await using var tap = new Tap(server.Address.Port);
        await client.Step(server, tap);
        byte[] recorded = tap.Seen;

        using RawClient replay = await RawClient.Connect(server.Address.Port);
        await replay.Send(recorded.AsMemory(0, LocalHandshake.HelloSize));
        await replay.Exactly(AnswerSize);
        await replay.TrySend((byte[])[.. recorded.AsSpan(LocalHandshake.HelloSize + AnswerSize, LocalHandshake.ProofSize), .. Ping]);
        Assert.Equal(0, await replay.UntilClosed());
        Assert.Contains("has another key", await server.OfClient(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(LocalHandshake.HelloSize)]
    public async Task A_handshake_that_stalls_is_ended_after_the_timeout(int length)
    {
        await using var server = new TlsWorker("w1", Identities.OfUser("w1"), 3);
        using RawClient client = await RawClient.Connect(server.Address.Port);
        await client.Send(Hello.AsMemory(0, length));
        ManualTimer timeout = await server.Time.RunningTimerAsync();
        await timeout.ExpireUntilAsync(client.UntilClosed());
        Assert.Contains("sent no complete request", await server.OfClient(), StringComparison.Ordinal);
    }
}
