using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// A connection that a worker with the user's key has accepted. The client's first byte chooses between the <see cref="LocalHandshake"/>
/// and TLS. Until then, and if the former fails, the connection carries no message.
/// </summary>
internal sealed class AcceptedDuplex(NonBlockingSocket socket, string remote, WorkerIdentity identity, TimeProvider time) : IDuplex
{
    private volatile IDuplex? _chosen;
    private volatile HandshakeStage _localStage;
    private Action? _progressed;
    private bool _hasBegun;

    public string Remote => remote;

    public string? Identity => _chosen?.Identity;

    public ulong Source => socket.Source;

    public bool IsLossy => _chosen is { IsLossy: true };

    public HandshakeStage Stage => _chosen is TlsDuplex tls ? tls.Stage : _localStage;

    public void OnHandshakeProgress(Action progressed) => _progressed = progressed;

    public void Post(ReadOnlySpan<byte> message) => _chosen?.Post(message);

    public ValueTask WhenReadableAsync() => _hasBegun ? _chosen?.WhenReadableAsync() ?? default : BeginAsync();

    public ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive) => _chosen?.MoveAsync(send, receive) ?? default;

    public void Abort() => socket.Abort();

    public void Dispose() => ((IDisposable?)_chosen ?? socket).Dispose();

    private async ValueTask BeginAsync()
    {
        _hasBegun = true;
        if (await socket.PeekAsync().ConfigureAwait(false) is not { } first)
            return;
        if (first == LocalHandshake.FirstByte)
        {
            _chosen = await AcceptLocalAsync().ConfigureAwait(false);
        }
        else
        {
            await TlsHandshake.ThrowUnlessTlsAsync(socket, first, remote, identity.Name).ConfigureAwait(false);
            _chosen = new TlsDuplex(socket, remote, identity.ForTls(remote), time);
            _chosen.OnHandshakeProgress(() => _progressed?.Invoke());
        }

        await WhenReadableAsync().ConfigureAwait(false);
    }

    /// <summary>Returns null if this side has ended the connection, or if it has been forwarded. The client then tries TLS.</summary>
    private async ValueTask<IDuplex?> AcceptLocalAsync()
    {
        try
        {
            if (!await new LocalHandshake(socket, remote, identity.UserKey!).AcceptAsync(Answered).ConfigureAwait(false))
                return null;
        }
        catch (TransportException) when (socket.IsAborted)
        {
            return null;
        }

        _localStage = HandshakeStage.Authenticated;
        return new TcpDuplex(socket, remote);
    }

    private void Answered()
    {
        _localStage = HandshakeStage.Answered;
        _progressed?.Invoke();
    }
}
