using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>A client that can send any bytes to a worker. With TLS, it presents any certificate and trusts every server.</summary>
[SuppressMessage("Security", "CA5359", Justification = "It is the hostile side.")]
internal sealed class RawClient : IDisposable
{
    private readonly Socket _socket;
    private readonly Stream _stream;

    private RawClient(Socket socket, Stream stream) => (_socket, _stream) = (socket, stream);

    /// <summary>The name in the worker's certificate.</summary>
    public string ServerSubject => ((SslStream)_stream).RemoteCertificate!.Subject;

    public static Socket NewSocket() => new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };

    /// <param name="port">The port of the worker.</param>
    /// <param name="identity">The identity of the client, for TLS; null for a connection without encryption.</param>
    public static async Task<RawClient> Connect(int port, WorkerIdentity? identity = null)
    {
        if (identity is not null)
            return await ConnectWithTls(port, identity.Certificate.TargetCertificate);
        Socket socket = NewSocket();
        await socket.ConnectAsync(IPAddress.Loopback, port);
        return new RawClient(socket, new NetworkStream(socket));
    }

    public static async Task<RawClient> ConnectWithTls(
        int port, X509Certificate2? certificate = null, X509Certificate2? issuer = null, CipherSuitesPolicy? suites = null)
    {
        Socket socket = NewSocket();
        await socket.ConnectAsync(IPAddress.Loopback, port);
        var stream = new SslStream(new NetworkStream(socket, ownsSocket: true));
        await stream.AuthenticateAsClientAsync(
            new SslClientAuthenticationOptions
            {
                TargetHost = "",
                CipherSuitesPolicy = suites,
                ClientCertificateContext = certificate is null
                    ? null
                    : SslStreamCertificateContext.Create(certificate, issuer is null ? null : [issuer], offline: true),
                RemoteCertificateValidationCallback = (_, _, _, _) => true,
            });
        return new RawClient(socket, stream);
    }

    public Task Send(ReadOnlyMemory<byte> bytes) => _stream.WriteAsync(bytes).AsTask();

    public Task Send(WireMessage header, byte[]? body = null) => Send(Frames.Of(header, body));

    /// <summary>Sends to a worker that may already have closed the connection.</summary>
    public async Task TrySend(ReadOnlyMemory<byte> bytes)
    {
        try
        {
            await Send(bytes);
        }
        catch (IOException)
        {
            // The worker has closed the connection.
        }
    }

    /// <summary>Reads one complete message.</summary>
    public async Task<(WireMessage Header, byte[] Body)> Receive()
    {
        WireMessage header = await WireMessage.ReadAsync(Exactly);
        if (header.BodyLength == 0)
            return (header, []);
        byte[] body = await Exactly((int)header.BodyLength);
        Assert.Equal(System.IO.Hashing.XxHash3.HashToUInt64(body), BitConverter.ToUInt64(await Exactly(Envelope.ChecksumSize)));
        return (header, body);
    }

    /// <summary>Sends a request and returns the header of the answer.</summary>
    public async Task<WireMessage> Ask(WireMessage request)
    {
        await Send(request);
        return (await Receive()).Header;
    }

    /// <summary>Reads until the worker closes or resets the connection. Returns the number of bytes.</summary>
    public async Task<int> UntilClosed()
    {
        byte[] rest = new byte[64 * 1024];
        int total = 0;
        try
        {
            for (int count; (count = await _stream.ReadAsync(rest)) > 0;)
                total += count;
        }
        catch (IOException)
        {
            // A reset also ends the connection.
        }

        return total;
    }

    /// <summary>Sends the same bytes repeatedly without reading, until the worker closes the connection.</summary>
    public async Task Flood(byte[] bytes)
    {
        try
        {
            while (true)
                await Send(bytes);
        }
        catch (IOException)
        {
            // The worker has closed the connection.
        }
    }

    public void Reset()
    {
        _socket.LingerState = new LingerOption(true, 0);
        _socket.Close();
    }

    public void Dispose()
    {
        _stream.Dispose();
        _socket.Dispose();
    }

    public async Task<byte[]> Exactly(int count)
    {
        byte[] bytes = new byte[count];
        Assert.True(await _stream.ReadAtLeastAsync(bytes, count, throwOnEndOfStream: false) == count, "the worker closed the connection");
        return bytes;
    }
}
