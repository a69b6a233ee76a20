using System.Diagnostics.CodeAnalysis;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Configuration;
using Dpwa.Transport.Security;
using static System.Net.Security.TlsCipherSuite;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// The handshake of an encrypted connection. In TLS 1.3, the client's handshake ends before the server has checked its
/// certificate, so an abort would not tell the client why. Instead, each side completes the handshake, reports any fault,
/// and then closes the connection.
/// </summary>
[SuppressMessage(
    "Security", "CA5359", Justification = "The callback stores the result of the validation, which is applied after the handshake.")]
internal sealed class TlsHandshake(
    NonBlockingSocket socket, SocketStream stream, SslStream tls, string remote, WorkerIdentity identity, TimeProvider time)
{
    /// <summary>The first byte of a TLS connection: a handshake record (RFC 8446, 5.1).</summary>
    public const byte FirstByte = 22;

    /// <summary>The first byte of an unencrypted connection.</summary>
    private const byte Plain = (byte)'D';

    private readonly PeerCertificate _client = new(remote, expected: null, time);

    /// <summary>Whether a client has sent a complete ClientHello, and this side has answered it.</summary>
    public bool HasAnswered { get; private set; }

    /// <summary>Called when <see cref="HasAnswered"/> becomes true.</summary>
    public Action? Answered { get; set; }

    /// <summary>Whether the cipher suite has forward secrecy and AEAD. Windows cannot restrict the suites before the handshake.</summary>
    private bool IsStrong => tls.SslProtocol > SslProtocols.Tls12 || tls.NegotiatedCipherSuite
        is TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 or TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
        or TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 or TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
        or TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 or TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256;

    /// <summary>Whether an exception of <see cref="SslStream"/> means that the connection has ended.</summary>
    public static bool IsEnd(Exception e) =>
        e
            is IOException
                or SocketException
                or ObjectDisposedException
                or InvalidOperationException
                or AuthenticationException
                or NotSupportedException;

    /// <summary>Rejects a client whose first byte does not begin a TLS handshake. If it is a worker, it is told why.</summary>
    /// <exception cref="TransportException">The client was rejected.</exception>
    public static async ValueTask ThrowUnlessTlsAsync(NonBlockingSocket socket, byte first, string remote, string self)
    {
        if (first == FirstByte)
            return;
        IdentityFault fault = first switch
        {
            Plain => IdentityFault.NotEncrypted,
            LocalHandshake.FirstByte => IdentityFault.OtherAuthority,
            _ => throw new TransportException(new Failure(FailureKind.Protocol, $"{remote} does not speak the Dpwa protocol")),
        };
        socket.TrySend(IdentityFailures.Message(fault, self), out _);
        await socket.LingerAsync().ConfigureAwait(false);
        throw new TransportException(IdentityFailures.Detected(remote, fault));
    }

    /// <summary>Performs the handshake of the side that has connected. Returns the peer's name.</summary>
    /// <exception cref="TransportException">The peer is not the expected worker, or the handshake has failed.</exception>
    public async ValueTask<string> ConnectAsync(string? expected)
    {
        var peer = new PeerCertificate(remote, expected, time);
        try
        {
            tls.AuthenticateAsClient(new SslClientAuthenticationOptions
            {
                // Certificates contain worker names, not host names. PeerCertificate checks those instead.
                TargetHost = "",
                ClientCertificateContext = identity.Certificate,
                EnabledSslProtocols = identity.Protocols,
                AllowTlsResume = false,
                AllowRenegotiation = false,
                CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                CertificateChainPolicy = Certificates.Policy(identity.Authority, time.GetUtcNow()),
                RemoteCertificateValidationCallback = peer.Check,
            });
            return await ApproveAsync(peer).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not TransportException)
        {
            if (stream.IsPlain)
                throw new TransportException(IdentityFailures.Told(remote, IdentityFault.Encrypted), e);
            throw new TransportException(FailureOf(e), e);
        }
    }

    /// <summary>Performs the handshake of the side that has accepted. It holds no thread while it waits for the client's bytes.</summary>
    /// <returns>The peer's name; null if the client has left without sending anything, or this side has ended the connection.</returns>
    /// <exception cref="TransportException">The peer was rejected, or the handshake has failed.</exception>
    public async ValueTask<string?> AcceptAsync()
    {
        try
        {
            if (await socket.PeekAsync().ConfigureAwait(false) is not { } first)
                return null;
            await ThrowUnlessTlsAsync(socket, first, remote, identity.Name).ConfigureAwait(false);
            Task handshake = AuthenticateAsServerAsync();
            while (!handshake.IsCompleted)
            {
                if (!HasAnswered && stream.Unsent > 0)
                {
                    HasAnswered = true;
                    Answered?.Invoke();
                }

                await stream.DrainAsync().ConfigureAwait(false);
                await socket.WhenReadableAsync().ConfigureAwait(false);
                stream.Continue();
            }

            // After a failure, this sends the alert that tells the client why.
            await stream.DrainAsync().ConfigureAwait(false);
            await handshake.ConfigureAwait(false);
            return await ApproveAsync(_client).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not TransportException)
        {
            if (socket.IsAborted)
                return null;
            throw new TransportException(FailureOf(e), e);
        }
    }

    private Task AuthenticateAsServerAsync() => tls.AuthenticateAsServerAsync(new SslServerAuthenticationOptions
    {
        ServerCertificateContext = identity.Certificate,
        ClientCertificateRequired = true,
        EnabledSslProtocols = identity.Protocols,
        AllowTlsResume = false,
        AllowRenegotiation = false,
        CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
        CertificateChainPolicy = Certificates.Policy(identity.Authority, time.GetUtcNow()),
        RemoteCertificateValidationCallback = _client.Check,
    });

    /// <summary>
    /// Describes any exception of a handshake. The TLS library parses a stranger's bytes, and does not document everything that it
    /// throws for them, so no exception counts as an internal error.
    /// </summary>
    private Failure FailureOf(Exception e)
    {
        if (IsEnd(e) && e is not AuthenticationException)
            return new(FailureKind.Closed, $"{remote} closed the connection during the TLS handshake");
        string reason = UntrustedText.Printable((e.InnerException ?? e).Message);
        return new(FailureKind.NotAuthenticated, $"the TLS handshake with {remote} failed: {reason}");
    }

    /// <summary>Returns the name of a peer with a valid certificate, and tells any other why it is rejected.</summary>
    private async ValueTask<string> ApproveAsync(PeerCertificate peer)
    {
        await stream.DrainAsync().ConfigureAwait(false);
        if (!IsStrong)
        {
            throw new TransportException(new(
                FailureKind.NotAuthenticated,
                $"{remote} negotiated the weak cipher suite {tls.NegotiatedCipherSuite}. Both systems must prefer ECDHE with AES-GCM"));
        }

        if (peer.Fault.Kind == FailureKind.None)
            return peer.Name;
        try
        {
            tls.Write(IdentityFailures.Message(peer.Fault.Identity, identity.Name));
            await stream.DrainAsync().ConfigureAwait(false);
            await socket.LingerAsync().ConfigureAwait(false);
        }
        catch (Exception e) when (IsEnd(e))
        {
            // The peer has closed the connection without reading why.
        }

        throw new TransportException(peer.Fault);
    }
}
