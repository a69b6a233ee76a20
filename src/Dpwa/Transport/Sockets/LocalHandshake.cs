using System.Net;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Storage;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// Proves the user's key to a process on the same machine, in both directions. Other users cannot read or change a connection within a
/// machine, so it then needs no TLS.
/// </summary>
/// <remarks>
/// Another user can listen on a worker's port, and forward the handshake to a real worker. So each side also signs the two ends of the
/// connection as it sees them. They agree only if nothing is in between. docs/internals/protocol.md has the bytes.
/// </remarks>
internal sealed class LocalHandshake(NonBlockingSocket socket, string remote, UserKey key)
{
    /// <summary>The first byte of each side, which neither TLS nor an envelope begins with.</summary>
    public const byte FirstByte = (byte)'K';

    /// <summary>The first byte, and 16 random ones.</summary>
    internal const int HelloSize = 17;

    /// <summary>One signature that proves the key, and one that also covers the connection.</summary>
    internal const int ProofSize = 2 * ManagedHmac.Size;

    /// <summary>The same addresses exist on every machine and in every container, and those may share the key.</summary>
    private static readonly byte[] Network = Encoding.UTF8.GetBytes(FindNetwork());

    private readonly byte[] _hello = [FirstByte, .. Guid.NewGuid().ToByteArray()];
    private readonly byte[] _theirHello = new byte[HelloSize];
    private readonly bool _isServer = socket.IsPending;

    /// <summary>Performs the handshake of the side that has connected, blocking the thread.</summary>
    /// <returns>true if the connection is direct; false if the peer has the key, but is behind a tunnel.</returns>
    /// <exception cref="TransportException">The peer does not have the key, or the connection has ended.</exception>
    public async ValueTask<bool> ConnectAsync()
    {
        Send(_hello);
        await ReceiveAsync(_theirHello.AsMemory(..1)).ConfigureAwait(false);
        if (_theirHello[0] != FirstByte)
            await ThrowRefusalAsync().ConfigureAwait(false);
        await ReceiveAsync(_theirHello.AsMemory(1..)).ConfigureAwait(false);
        byte[] theirProof = new byte[ProofSize];
        await ReceiveAsync(theirProof).ConfigureAwait(false);

        // A peer with another key gets the proof too, so that it can report the reason. It is worthless on any other connection.
        Send(Proof(ofServer: false));
        return IsDirect(theirProof);
    }

    /// <summary>Performs the handshake of the side that has accepted. It holds no thread while it waits for the client's bytes.</summary>
    /// <param name="answered">Called when the client's hello has been answered.</param>
    /// <inheritdoc cref="ConnectAsync"/>
    public async ValueTask<bool> AcceptAsync(Action answered)
    {
        await ReceiveAsync(_theirHello).ConfigureAwait(false);
        Send([.. _hello, .. Proof(ofServer: true)]);
        answered();
        byte[] theirProof = new byte[ProofSize];
        await ReceiveAsync(theirProof).ConfigureAwait(false);
        return IsDirect(theirProof);
    }

    /// <summary>Returns a name for the network stack of this process: on Linux, the running kernel and the network namespace.</summary>
    private static string FindNetwork()
    {
        string name = Environment.MachineName;
        BestEffort.Run(() => name = File.ReadAllText("/proc/sys/kernel/random/boot_id") + new FileInfo("/proc/self/ns/net").LinkTarget);
        return name;
    }

    /// <summary>A socket for both families reports an IPv4 address as an IPv6 one, so all are written like that.</summary>
    private static byte[] Encode(IPEndPoint end) => [.. end.Address.MapToIPv6().GetAddressBytes(), (byte)end.Port, (byte)(end.Port >> 8)];

    private bool IsDirect(ReadOnlySpan<byte> theirProof)
    {
        ReadOnlySpan<byte> expected = Proof(ofServer: !_isServer);
        if (!CryptographicOperations.FixedTimeEquals(theirProof[..ManagedHmac.Size], expected[..ManagedHmac.Size]))
            throw new TransportException(IdentityFailures.Detected(remote, IdentityFault.OtherAuthority));
        return CryptographicOperations.FixedTimeEquals(theirProof[ManagedHmac.Size..], expected[ManagedHmac.Size..]);
    }

    private byte[] Proof(bool ofServer)
    {
        (IPEndPoint here, IPEndPoint there) = socket.Ends ?? throw Closed();
        byte[] hellos = _isServer ? [.. _theirHello, .. _hello] : [.. _hello, .. _theirHello];
        byte[] ends = _isServer ? [.. Encode(there), .. Encode(here)] : [.. Encode(here), .. Encode(there)];
        byte[] signed = [.. ofServer ? "dpwa server"u8 : "dpwa client"u8, .. hellos];
        return [.. key.Sign(signed), .. key.Sign([.. signed, .. ends, .. Network])];
    }

    /// <summary>A worker that does not use the user's key answers with an envelope that says so, and reading that throws.</summary>
    private async ValueTask ThrowRefusalAsync()
    {
        byte[] bytes = new byte[Envelope.Size];
        bytes[0] = _theirHello[0];
        if (bytes[0] == Envelope.Magic[0])
            await ReceiveAsync(bytes.AsMemory(1..)).ConfigureAwait(false);
        using var plain = new TcpDuplex(socket, remote);
        MessageChecks.ReadEnvelope(bytes, plain);
        throw new TransportException(new Failure(FailureKind.Protocol, $"{remote} sent a message before the handshake"));
    }

    /// <summary>The buffer of a new connection has room for the whole handshake.</summary>
    private void Send(ReadOnlySpan<byte> bytes)
    {
        if (!socket.TrySend(bytes, out int sent) || sent < bytes.Length)
            throw Closed();
    }

    private async ValueTask ReceiveAsync(Memory<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            if (socket.IsAborted || !socket.TryReceive(bytes.Span, out int count))
                throw Closed();
            bytes = bytes[count..];
            if (count == 0)
                await WaitAsync().ConfigureAwait(false);
        }
    }

    private ValueTask WaitAsync() => _isServer ? socket.WhenReadableAsync() : socket.WaitAsync(sends: false, receives: true);

    private TransportException Closed() => new(new Failure(FailureKind.Closed, $"{remote} closed the connection during the handshake"));
}
