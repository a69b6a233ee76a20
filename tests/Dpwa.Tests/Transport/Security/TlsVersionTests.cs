using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Transport.Security;

/// <summary>Tests the fallback to TLS 1.2, which macOS and Windows 10 need.</summary>
[SuppressMessage("Security", "CA5398", Justification = "The versions are under test.")]
public class TlsVersionTests
{
    private const TlsCipherSuite Cbc = TlsCipherSuite.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256;

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(true, true)]
    public async Task Workers_average_over_the_newest_version_that_both_have(bool limitsServer, bool limitsClient)
    {
        const int length = 200_000;
        bool isTls13 = !limitsServer && !limitsClient;
        Assert.SkipWhen(isTls13 && !OperatingSystem.IsLinux(), "This system may lack TLS 1.3.");
        await using var server = new TlsWorker("server-name", Identity("server-name", limitsServer), 3, length: length);
        await using var tap = new Tap(server.Address.Port);
        await using var client = new TlsWorker("client-name", Identity("client-name", limitsClient), 1, length: length);

        UpdateResult result = await client.Step(server, tap);

        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);
        Assert.Equal(2, client.Value);

        // Only TLS 1.3 encrypts the certificates. Both versions encrypt the parameters.
        Assert.Equal((!isTls13, !isTls13), (IsVisible("server-name"u8), IsVisible("client-name"u8)));
        Assert.False(IsVisible([.. BitConverter.GetBytes(3f), .. BitConverter.GetBytes(3f)]));

        bool IsVisible(ReadOnlySpan<byte> bytes) => tap.Seen.AsSpan().IndexOf(bytes) >= 0;
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_wrong_key_is_rejected_over_TLS_1_2_and_both_say_why(bool limitsServer)
    {
        await using var server = new TlsWorker("w1", Identity("w1", limitsServer), 3);
        await using var client = new TlsWorker("w2", Identity("w2", !limitsServer, "ffeeddccbbaa99887766554433221100"), 1);

        UpdateResult result = await client.Step(server.Address);

        Assert.Equal((UpdateOutcome.Rejected, 1f), (result.Outcome, client.Value));
        Assert.Contains("a different authority", result.Reason, StringComparison.Ordinal);
        Assert.Contains("a different authority", await server.OfClient(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_client_without_a_certificate_is_rejected_over_TLS_1_2()
    {
        await using var server = new TlsWorker("w1", Identity("w1", isLimited: true), 3);
        using RawClient client = await RawClient.ConnectWithTls(server.Address.Port);

        Assert.Contains("sent no certificate", await server.OfClient(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_client_with_a_weak_cipher_is_rejected_and_receives_no_data()
    {
        await using var server = new TlsWorker("w1", Identities.Of("w1"), 3);
        using RawClient client = await RawClient.ConnectWithTls(
            server.Address.Port, Identities.Of("w2").Certificate.TargetCertificate, suites: OnlyCbc());

        Assert.Equal(0, await client.UntilClosed());
        Assert.Contains($"{Cbc}", await server.OfClient(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_server_with_a_weak_cipher_is_rejected_and_receives_no_data()
    {
        CancellationToken ct = TestContext.Current.CancellationToken;
        SslServerAuthenticationOptions weak = new()
        {
            ServerCertificateContext = Identities.Of("w1").Certificate,
            CipherSuitesPolicy = OnlyCbc(),
        };
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        await using var client = new TlsWorker("w2", Identities.Of("w2"), 1);
        Task<UpdateResult> step = Task.Run(() => client.Step(new WorkerAddress("w1", "127.0.0.1", Pair.PortOf(listener.LocalEndpoint))));
        await using var server = new SslStream(new NetworkStream(await listener.AcceptSocketAsync(ct), ownsSocket: true));

        await server.AuthenticateAsServerAsync(weak, ct);

        Assert.Equal(0, await server.ReadAsync(new byte[1], ct));
        Assert.Contains($"{Cbc}", (await step).Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task TLS_1_1_is_rejected()
    {
        await using var server = new TlsWorker("w1", Identities.Of("w1"), 3);
        using RawClient client = await RawClient.Connect(server.Address.Port);

        // A ClientHello of version 3.2 with one cipher suite. It is written out because current systems refuse to send one.
        await client.Send((byte[])[22, 3, 2, 0, 45, 1, 0, 0, 41, 3, 2, .. new byte[32], 0, 0, 2, 0xC0, 0x09, 1, 0]);

        Assert.Contains("the TLS handshake with 127.0.0.1", await server.OfClient(), StringComparison.Ordinal);
    }

    private static WorkerIdentity Identity(string name, bool isLimited, string key = Identities.Key)
    {
        WorkerIdentity full = Identities.Of(name, key: key);
        return isLimited ? new(name, full.Certificate.TargetCertificate, full.Authority) { Protocols = SslProtocols.Tls12 } : full;
    }

    private static CipherSuitesPolicy OnlyCbc() =>
        OperatingSystem.IsLinux() ? new([Cbc]) : throw Xunit.Sdk.SkipException.ForSkip("This test chooses OpenSSL's cipher suites.");
}
