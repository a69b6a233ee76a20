using System.Globalization;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;
using Dpwa.Transport.Wire;
using static Dpwa.Tests.Support.IdentityPatterns;

namespace Dpwa.Tests.Transport.Security;

/// <summary>
/// Tests connections that are refused. Nothing is exchanged, and the errors on both sides name the fault.
/// </summary>
public class RefusalTests
{
    [Fact]
    public async Task Two_authenticated_workers_exchange()
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1);
        UpdateResult result = await client.Step(server);
        Assert.True((UpdateOutcome.Averaged, "w1") == (result.Outcome, result.Peer), result.Reason);
        Assert.Equal(2, client.Value);
    }

    [Theory]
    [InlineData("another authority", IdentityFault.OtherAuthority, "")]
    [InlineData("expired", IdentityFault.Expired, "20*")]
    [InlineData("not yet valid", IdentityFault.NotYetValid, "20*")]
    [InlineData("another use", IdentityFault.OtherUse, "NotValidForUsage*")]
    [InlineData("O=somebody, CN={0}", IdentityFault.OtherUse, "*subject*")]
    [InlineData("O=somebody", IdentityFault.OtherUse, "*subject*")]
    public async Task A_worker_with_the_wrong_certificate_is_rejected_and_both_say_why(string fault, object expected, string detail)
    {
        string found = Found((IdentityFault)expected, detail), told = Told((IdentityFault)expected);
        await using var member = new TlsWorker("w1", Identities.Member("w1"), 3);
        await using var wrong = new TlsWorker("w2", Wrong("w2"), 1);
        await IsRefused(wrong, member.Address, told);
        Assert.Matches(found, await member.OfClient());

        await using var wrongServer = new TlsWorker("w3", Wrong("w3"), 3);
        await using var client = new TlsWorker("w4", Identities.Member("w4"), 1);
        await IsRefused(client, wrongServer.Address, found);
        Assert.Matches(told, await wrongServer.OfClient());

        WorkerIdentity Wrong(string name) => fault switch
        {
            "another authority" => Identities.OfAnotherAuthority(name),
            "expired" => Identities.Expired(name),
            "not yet valid" => Identities.NotYetValid(name),
            "another use" => Identities.ForAnotherUse(name),
            _ => Identities.WithSubject(name, string.Format(CultureInfo.InvariantCulture, fault, name)),
        };
    }

    [Fact]
    public async Task A_server_with_the_certificate_of_another_worker_is_rejected_and_both_say_why()
    {
        await using var server = new TlsWorker("w3", Identities.Member("w3"), 3);
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1);
        await IsRefused(client, server.Address with { Name = "w1" },
            Found(IdentityFault.OtherName, "w3"));
        Assert.Matches(Told(IdentityFault.OtherName), await server.OfClient());
    }

    [Fact]
    public async Task A_client_that_uses_the_name_of_another_is_rejected_and_both_say_why()
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        await using var client = new TlsWorker("w2", Identities.Member("w3"), 1);
        await IsRefused(client, server.Address, Told(IdentityFault.OtherSender));
        Assert.Matches(Found(IdentityFault.OtherSender, "w3"), await server.OfClient());
    }

    [Fact]
    public async Task A_client_without_encryption_is_rejected_by_a_worker_with_it_and_both_say_why()
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        await using var client = new TlsWorker("w2", identity: null, 1);
        await IsRefused(client, server.Address, Told(IdentityFault.NotEncrypted));
        Assert.Matches(Found(IdentityFault.NotEncrypted), await server.OfClient());
    }

    [Fact]
    public async Task A_client_with_encryption_is_rejected_by_a_worker_without_it_and_both_say_why()
    {
        await using var server = new TlsWorker("w1", identity: null, 3);
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1);
        await IsRefused(client, server.Address, Told(IdentityFault.Encrypted));
        Assert.Matches(Found(IdentityFault.Encrypted), await server.OfClient());
    }

    /// <summary>Every request is refused, even one for the status or for the location of the shared memory.</summary>
    [Theory]
    [InlineData(MessageType.Offer)]
    [InlineData(MessageType.Fetch)]
    [InlineData(MessageType.Ping)]
    [InlineData(MessageType.LayoutRequest)]
    [InlineData(MessageType.MapRequest)]
    public async Task A_client_without_a_certificate_is_rejected_and_both_say_why(object asked)
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        using RawClient client = await RawClient.ConnectWithTls(server.Address.Port);
        Assert.Equal("CN=w1", client.ServerSubject);
        WireMessage answer = await client.Ask(Frames.Request((MessageType)asked, "w2"));
        Assert.Equal(
            (MessageType.Refusal, RefusalReason.NotAuthenticated, IdentityFault.NoCertificate, NameHash.Of("w1")),
            (answer.Type, answer.Reason, answer.Fault, answer.Sender));
        Assert.Equal(0, await client.UntilClosed());
        Assert.Matches(Found(IdentityFault.NoCertificate), await server.OfClient());
    }

    /// <summary>Each fault that a worker is told about has its own error message.</summary>
    [Fact]
    public async Task A_worker_that_is_rejected_logs_the_reason()
    {
        var messages = new List<string>();
        foreach (IdentityFault fault in Enum.GetValues<IdentityFault>().Where(f => f != IdentityFault.None))
        {
            await using var server = new HostilePeer(async visit =>
            {
                await visit.Send(
                    Frames.Of(
                        new WireMessage
                        {
                            Type =
                            MessageType.Refusal,
                            Reason = RefusalReason.NotAuthenticated,
                            Fault = (IdentityFault)fault
                        }));
                await visit.UntilClosed();
            });
            await using var client = new TlsWorker("w2", identity: null, 1);
            await IsRefused(client, server.Node, server.Node.ToString());
            messages.Add(Assert.Single(client.Logs.Of(nameof(LogMessages.PeerFailed)))["Text"].Split(server.Node.ToString())[1]);
        }

        Assert.Matches(Told(IdentityFault.NoCertificate), messages[0]);
        Assert.Equal(messages.Count, messages.Distinct().Count());
    }

    [Fact]
    public async Task A_certificate_that_a_worker_has_signed_is_rejected()
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        (X509Certificate2 signed, X509Certificate2 member) = Identities.SignedByMember("w2");
        using RawClient client = await RawClient.ConnectWithTls(server.Address.Port, signed, member);
        WireMessage answer = await client.Ask(Frames.Request(MessageType.Fetch, "w2"));
        Assert.Equal((MessageType.Refusal, RefusalReason.NotAuthenticated), (answer.Type, answer.Reason));
        Assert.Contains(answer.Fault, new[] { IdentityFault.OtherAuthority, IdentityFault.OtherUse });
        Assert.Equal(0, await client.UntilClosed());
    }

    /// <summary>A limitation that SECURITY.md documents.</summary>
    [Fact]
    public async Task A_certificate_that_was_renewed_is_valid_until_it_expires()
    {
        WorkerIdentity before = Identities.Member("w2");
        _ = Identities.Member("w2");
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        await using var client = new TlsWorker("w2", before, 1);
        Assert.Equal(UpdateOutcome.Averaged, (await client.Step(server)).Outcome);
    }

    /// <summary>
    /// A limitation that SECURITY.md documents: open connections stay valid, but no new one is accepted.
    /// </summary>
    [Fact]
    public async Task A_connection_outlives_the_certificate_that_it_was_made_with()
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        WorkerIdentity w2 = Identities.Member("w2");
        using RawClient before = await RawClient.Connect(server.Address.Port, w2);
        Assert.Equal(MessageType.Pong, (await before.Ask(Frames.Request(MessageType.Ping, "w2"))).Type);
        server.Time.Skip(TimeSpan.FromDays(2));
        Assert.Equal(MessageType.Pong, (await before.Ask(Frames.Request(MessageType.Ping, "w2", request: 2))).Type);
        using RawClient after = await RawClient.Connect(server.Address.Port, w2);
        WireMessage answer = await after.Ask(Frames.Request(MessageType.Ping, "w2"));
        Assert.Equal((MessageType.Refusal, IdentityFault.Expired), (answer.Type, answer.Fault));
    }

    /// <summary>The name is checked in every message, even if the first ones were honest.</summary>
    [Theory]
    [InlineData(MessageType.Fetch)]
    [InlineData(MessageType.Goodbye)]
    [InlineData(MessageType.Offer)]
    [InlineData(MessageType.MapRequest)]
    public async Task A_message_in_the_name_of_another_worker_is_rejected(object type)
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        server.Node.AddPeer(new WorkerAddress("w3", "127.0.0.1", 1));
        using RawClient client = await RawClient.Connect(server.Address.Port, Identities.Member("w2"));
        Assert.Equal(MessageType.Pong, (await client.Ask(Frames.Request(MessageType.Ping, "w2"))).Type);
        await client.Send(Frames.Request((MessageType)type, "w3"));
        Assert.Matches(Found(IdentityFault.OtherSender, "w2"), await server.OfClient());
        Assert.NotEqual(PeerState.Left, server.Node.Peers.Single(p => p.Name == "w3").State);
        Assert.Empty(server.Logs.Of(nameof(LogMessages.PeerLeft)));
    }

    /// <summary>The fault code is the client's claim. Invented codes must not fill the log or the memory.</summary>
    [Fact]
    public async Task Faults_that_a_client_invents_are_logged_once()
    {
        await using var server = new TlsWorker("w1", identity: null, 3);
        for (uint i = 0; i < 20; i++)
        {
            using RawClient client = await RawClient.Connect(server.Address.Port);
            await client.Send(
                new WireMessage { Type = MessageType.Refusal, Reason = RefusalReason.NotAuthenticated, Fault = (IdentityFault)(100 + i) });
            await client.UntilClosed();
        }

        await Eventually.Is(() => Inside.Open(server.Node) == 0, "all have been seen off");
        Assert.Single(server.Logs.Of(nameof(LogMessages.ClientRejected)));
    }

    /// <summary>A refused client gets only a limited time to keep sending.</summary>
    [Theory]
    [InlineData(true, (byte)'D')]
    [InlineData(false, (byte)22)]
    public async Task A_client_that_is_rejected_and_keeps_sending_is_disconnected(bool encrypts, byte first)
    {
        const int more = 512;
        await using var server = new TlsWorker("w1", encrypts ? Identities.Member("w1") : null, 3);
        using RawClient client = await RawClient.Connect(server.Address.Port);
        byte[] bytes = new byte[1024 * 1024];
        Array.Fill(bytes, first);
        await Assert.ThrowsAsync<IOException>(async () =>
        {
            for (int i = 0; i < more; i++)
                await client.Send(bytes);
        });
    }

    /// <summary>Operators do not need to see the models.</summary>
    [Theory]
    [InlineData(MessageType.Ping, MessageType.Pong)]
    [InlineData(MessageType.StatusRequest, MessageType.Status)]
    [InlineData(MessageType.Fetch, MessageType.Refusal)]
    [InlineData(MessageType.MapRequest, MessageType.Refusal)]
    [InlineData(MessageType.LayoutRequest, MessageType.Refusal)]
    [InlineData(MessageType.Offer, MessageType.Refusal)]
    public async Task The_operator_can_read_the_status_of_a_worker_and_nothing_else(object asked, object answered)
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3);
        ulong model = ParameterLayout.Flat(100).Fingerprint;
        using RawClient client = await RawClient.Connect(server.Address.Port, Identities.Member(WorkerAddress.Operator));
        WireMessage answer = await client.Ask(Frames.Request((MessageType)asked, WorkerAddress.Operator, fingerprint: model));
        Assert.Equal(
            ((MessageType)answered, (MessageType)answered == MessageType.Refusal ? RefusalReason.Unsupported : default),
            (answer.Type, answer.Reason));
    }

    /// <summary>Checks that nothing was averaged, and that the log and the result give the same reason.</summary>
    private static async Task IsRefused(TlsWorker client, WorkerAddress server, string pattern)
    {
        UpdateResult result = await client.Step(server);
        Assert.Equal((UpdateOutcome.Rejected, 1f), (result.Outcome, client.Value));
        Assert.Matches(pattern, result.Reason);
        LogEntry line = await client.OfPeer();
        line.AssertIs(nameof(LogMessages.PeerFailed), ("Peer", server.Name), ("Kind", FailureKind.NotAuthenticated));
        Assert.Matches(pattern, line["Text"]);
        Assert.Empty(client.Logs.Of(nameof(LogMessages.InternalError)));
    }
}
