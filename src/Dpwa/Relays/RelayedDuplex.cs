using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>A connection to a peer through a relay. The relay has checked the peer's certificate, and is trusted like any member.</summary>
/// <param name="toRelay">The connection between a worker and the relay.</param>
/// <param name="peer">The name of the other end.</param>
/// <param name="dispose">Ends the connection.</param>
internal sealed class RelayedDuplex(IDuplex toRelay, string peer, Action dispose) : IDuplex
{
    public string Remote { get; } = $"{peer} (through the relay)";

    public string? Identity => toRelay.Identity is null ? null : peer;

    public bool IsRelayed => true;

    public HandshakeStage Stage => HandshakeStage.Authenticated;

    public bool IsLossy => toRelay.IsLossy;

    public void Post(ReadOnlySpan<byte> message) => toRelay.Post(message);

    public ValueTask WhenReadableAsync() => toRelay.WhenReadableAsync();

    public ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive) => toRelay.MoveAsync(send, receive);

    public void Abort() => toRelay.Abort();

    public void Dispose() => dispose();
}
