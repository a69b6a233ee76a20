using System.Diagnostics.CodeAnalysis;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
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
    private Task? _accepting;

    /// <summary>Whether a client has sent a complete ClientHello, and this side has answered it.</summary>
    public bool HasAnswered { get; private set; }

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

    /// <summary>Performs the handshake of the side that has connected. Returns the peer's name.</summary>
    /// <exception cref="TransportException">The peer is not the expected worker, or the handshake has failed.</exception>
    public string Connect(string? expected)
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
            return Approve(peer);
        }
        catch (Exception e) when (IsEnd(e))
        {
            if (stream.IsPlain)
                throw new TransportException(IdentityFailures.Told(remote, IdentityFault.Encrypted), e);
            if (e is AuthenticationException)
                throw new TransportException(Failed(e), e);
            throw new TransportException(new Failure(FailureKind.Closed, $"{remote} closed the connection during the TLS handshake"), e);
        }
    }

    /// <summary>
    /// Continues the server side of the handshake with the bytes that have arrived. Returns false if it needs more. It
    /// never blocks for them, so an unauthenticated client holds no thread.
    /// </summary>
    /// <param name="name">The peer's name; null until the handshake is complete, and if the connection has ended.</param>
    /// <exception cref="TransportException">The peer was rejected, or the handshake has failed.</exception>
    public bool TryAccept(out string? name)
    {
        name = null;
        try
        {
            if (_accepting is null)
            {
                Span<byte> first = stackalloc byte[1];
                if (socket.IsAborted || !socket.TryReceive(first, out int count, SocketFlags.Peek))
                    return true;
                if (count == 0)
                    return false;
                ThrowUnlessTls(first[0]);
                _accepting = AuthenticateAsServerAsync();
            }

            stream.Continue();
            if (!_accepting.IsCompleted)
            {
                HasAnswered |= stream.Unsent > 0;
                stream.Flush();
                return false;
            }

            ThrowIfFailed(_accepting);
            name = Approve(_client);
            return true;
        }
        catch (Exception e) when (IsEnd(e))
        {
            return true;
        }
    }

    private void ThrowUnlessTls(byte first)
    {
        if (first == FirstByte)
            return;
        if (first != Plain)
            throw new TransportException(new Failure(FailureKind.Protocol, $"{remote} does not speak the Dpwa protocol"));
        socket.TrySend(IdentityFailures.Message(IdentityFault.NotEncrypted, identity.Name), out _);
        socket.Linger();
        throw new TransportException(IdentityFailures.Detected(remote, IdentityFault.NotEncrypted));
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

    private void ThrowIfFailed(Task handshake)
    {
        try
        {
            handshake.GetAwaiter().GetResult();
        }
        catch (AuthenticationException e)
        {
            // The alert tells the client why.
            stream.Flush();
            throw new TransportException(Failed(e), e);
        }
    }

    private Failure Failed(Exception e) =>
        new(FailureKind.NotAuthenticated, $"the TLS handshake with {remote} failed: {(e.InnerException ?? e).Message}");

    /// <summary>Returns the name of a peer with a valid certificate, and tells any other why it is rejected.</summary>
    private string Approve(PeerCertificate peer)
    {
        stream.Flush();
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
            stream.Flush();
            socket.Linger();
        }
        catch (Exception e) when (IsEnd(e))
        {
            // The peer has closed the connection without reading why.
        }

        throw new TransportException(peer.Fault);
    }
}
