using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// An unencrypted connection. It moves both directions on one thread: it sends and receives without blocking, and waits only if neither
/// makes progress.
/// </summary>
internal sealed class TcpDuplex(NonBlockingSocket socket, string remote) : IDuplex
{
    private bool _hasReceived;

    public string Remote => remote;

    public string? Identity => null;

    public ulong Source => socket.Source;

    public bool IsLossy => CongestionControl.IsLossy(socket.Socket);

    public void Post(ReadOnlySpan<byte> message)
    {
        socket.Establish();
        if (!socket.TrySend(message, out int sent) || sent < message.Length)
            Abort();
    }

    public ValueTask WhenReadableAsync() => socket.WhenReadableAsync();

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        await socket.ShareThreadAsync().ConfigureAwait(false);
        while (true)
        {
            int sent = 0;
            int received = 0;
            if (!send.IsEmpty && !socket.TrySend(send.Span, out sent))
                return default;
            if (!receive.IsEmpty && !socket.TryReceive(receive.Span, out received))
                return default;
            if (received > 0 && !_hasReceived)
                await ThrowIfEncryptedAsync(receive.Span[0]).ConfigureAwait(false);
            if (sent > 0 || received > 0)
                return new Moved(sent, received);
            await socket.WaitAsync(!send.IsEmpty, !receive.IsEmpty).ConfigureAwait(false);
        }
    }

    public void Abort() => socket.Abort();

    public void Dispose() => socket.Dispose();

    /// <summary>Tells a peer with a key that this worker has none, because otherwise neither side would know why it fails.</summary>
    private async ValueTask ThrowIfEncryptedAsync(byte first)
    {
        _hasReceived = true;
        if (first is not (TlsHandshake.FirstByte or LocalHandshake.FirstByte))
            return;
        socket.TrySend(IdentityFailures.Message(IdentityFault.Encrypted), out _);
        await socket.LingerAsync().ConfigureAwait(false);
        throw new TransportException(IdentityFailures.Detected(remote, IdentityFault.Encrypted));
    }
}
