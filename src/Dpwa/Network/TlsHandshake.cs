using System.Diagnostics.CodeAnalysis;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Rpc;
using Dpwa.Security;

namespace Dpwa.Network;

/// <summary>
/// The beginning of an encrypted connection. With TLS 1.3, the client's handshake ends before the server has checked its
/// certificate, so aborting the handshake would not tell the client why. Instead, each side finishes the handshake, sends the fault
/// that it has found, and closes the connection.
/// </summary>
[SuppressMessage(
    "Security", "CA5359", Justification = "The callback stores the result of the validation, which is applied after the handshake.")]
internal sealed class TlsHandshake(
    NonBlockingSocket socket, SocketStream stream, SslStream tls, string remote, NodeIdentity identity, TimeProvider time)
{
    /// <summary>The first byte of a TLS connection: a handshake record (RFC 8446, 5.1).</summary>
    public const byte FirstByte = 22;

    /// <summary>The first byte of an unencrypted connection.</summary>
    private const byte Plain = (byte)'D';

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
    public string Connect(string expected)
    {
        var peer = new PeerCertificate(remote, expected, time);
        try
        {
            tls.AuthenticateAsClient(new SslClientAuthenticationOptions
            {
                // The names in certificates are not those of hosts. They are compared instead.
                TargetHost = "",
                ClientCertificateContext = identity.Certificate,
                EnabledSslProtocols = SslProtocols.Tls13,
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
            throw new TransportException(
                stream.IsPlain ? IdentityFailures.Told(remote, IdentityFault.Encrypted)
                : e is AuthenticationException ? Failed(e)
                : new(
                    FailureKind.Closed,
                    $"{remote} closed the connection during the TLS handshake ({e.Message}); does it have 'tls' or 'cluster_key', too?"),
                e);
        }
    }

    /// <summary>
    /// Performs the handshake of the side that was connected to. Returns the peer's name; null if the connection has ended.
    /// </summary>
    /// <exception cref="TransportException">The peer was rejected, or the handshake has failed.</exception>
    public string? Accept()
    {
        switch (Peek())
        {
            case FirstByte:
                break;
            case null:
                return null;
            case Plain:
                socket.TrySend(IdentityFailures.Message(IdentityFault.NotEncrypted, identity.Name), out _);
                socket.Linger();
                throw new TransportException(IdentityFailures.Found(remote, IdentityFault.NotEncrypted));
            default:
                throw new TransportException(new(FailureKind.Protocol, $"{remote} uses another protocol"));
        }

        var peer = new PeerCertificate(remote, expected: null, time);
        try
        {
            tls.AuthenticateAsServer(new SslServerAuthenticationOptions
            {
                ServerCertificateContext = identity.Certificate,
                ClientCertificateRequired = true,
                EnabledSslProtocols = SslProtocols.Tls13,
                AllowTlsResume = false,
                AllowRenegotiation = false,
                CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                CertificateChainPolicy = Certificates.Policy(identity.Authority, time.GetUtcNow()),
                RemoteCertificateValidationCallback = peer.Check,
            });
        }
        catch (AuthenticationException e)
        {
            throw new TransportException(Failed(e), e);
        }

        return Approve(peer);
    }

    private Failure Failed(Exception e) =>
        new(FailureKind.NotAuthenticated, $"the TLS handshake with {remote} failed: {(e.InnerException ?? e).Message}");

    /// <summary>Returns the name of a peer with a valid certificate, and tells any other why it is rejected.</summary>
    private string Approve(PeerCertificate peer)
    {
        stream.Flush();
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

    private byte? Peek()
    {
        Span<byte> first = stackalloc byte[1];
        int count;
        while (socket.TryReceive(first, out count, SocketFlags.Peek) && count == 0)
            socket.Wait(sends: false, receives: true);
        return count == 0 ? null : first[0];
    }
}
